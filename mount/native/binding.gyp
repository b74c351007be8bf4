{
  "targets": [{
    "target_name": "dfs",
    "sources": ["session.c", "notify.c", "system.c", "warm.c", "seal.c", "send.c", "small-reads.c", "large-reads.c", "runs.c", "trial.c", "polled-read.c", "spin.c"],
    "cflags": ["-std=gnu11", "-O2", "-Wall", "-Wextra", "-Wno-unused-parameter", "-fvisibility=hidden"]
  }]
}
