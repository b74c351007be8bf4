{
  "targets": [{
    "target_name": "dfs",
    "sources": ["addon.c", "session.c", "notify.c", "system.c", "warm.c", "openssl.c", "seal.c", "ring.c", "send.c", "small-reads.c", "large-reads.c", "runs.c", "trial.c", "polled-read.c", "spin.c", "replay.c", "keep.c"],
    "cflags": ["-std=gnu11", "-D_GNU_SOURCE", "-O2", "-Wall", "-Wextra", "-Wno-unused-parameter", "-fvisibility=hidden"]
  }]
}
