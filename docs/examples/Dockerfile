# Runs a dfs node without a mount. Build it from the root of the repository:
#   docker build -t dfs -f docs/examples/Dockerfile .
FROM node:26
WORKDIR /opt/dfs
COPY . .
RUN npm ci --ignore-scripts && npm run prepare \
    && npm prune --omit=dev --ignore-scripts \
    && ln -s /opt/dfs/dist/bin/dfs.js /usr/local/bin/dfs \
    && install -d -o node -g node -m 700 /data /keys
USER node
ENV DFS_STORE=/data UV_THREADPOOL_SIZE=8
VOLUME /data
EXPOSE 4000
# With --no-fork, the daemon receives Docker's signals directly and flushes its data before it exits.
CMD ["dfs", "serve", "--no-fork"]
