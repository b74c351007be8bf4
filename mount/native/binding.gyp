{
  "targets": [{
    "target_name": "dfs",
    "sources": ["addon.c", "session.c", "notify.c", "system.c", "warm.c", "openssl.c", "seal.c", "ring.c", "send.c", "small-reads.c", "large-reads.c", "runs.c", "trial.c", "polled-read.c", "spin.c", "replay.c", "keep.c", "page-sum.c", "page-vfs.c"],
    "include_dirs": ["<!(node -p \"require.resolve('better-sqlite3/package.json').replace(/package.json$/, 'deps/sqlite3')\")"],
    "cflags": ["-std=gnu11", "-D_GNU_SOURCE", "-O2", "-Wall", "-Wextra", "-Wno-unused-parameter", "-fvisibility=hidden"]
  }]
}
