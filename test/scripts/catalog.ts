/** The programs behind `npm run bench` and `npm run soak`. The comment at the top of each one lists its options. */

export interface Script {
  /** Its path below test/, without `.ts`. */
  file: string
  about: string
  /** The size of Node's thread pool, for a program that waits for many mounts at once. */
  threads?: number
}

const bench = (name: string, about: string): Script => ({ file: `bench/${name}`, about })

export const CATALOG: Record<string, Record<string, Script>> = {
  bench: {
    local: bench('run', 'one mount, beside gocryptfs and a plain folder (the default)'),
    wide: bench('wide', 'every command and server beside its peer, at two sizes, the worst first'),
    mailbox: bench('mailbox', 'syncing through a folder, beside rclone'),
    backup: bench('backup', 'backup and restore, beside restic'),
    burst: bench('burst', 'a burst of small files after the mount and after a rest, beside gocryptfs'),
    chain: bench('chain', 'a drive with a chain, beside one with causal order'),
    changes: bench('changes', 'listing recent changes after a large import'),
    far: bench('far', 'reading from a distant device, beside sshfs'),
    http: bench('http', 'the HTTP server, beside nginx and rclone'),
    idle: bench('idle', 'how often idle daemons wake the CPU'),
    limit: bench('limit', 'whether a device keeps to its bandwidth limits'),
    many: bench('many', 'the cost of a drive as its devices grow in number'),
    metadata: bench('metadata', 'the tree and the index, without a mount'),
    net: bench('net', 'a link, beside the bare streams that it runs on'),
    networks: bench('networks', 'connecting through NATs and firewalls, and the idle traffic there'),
    order: bench('order', 'applying and reordering entries'),
    page: bench('page', 'a folder of photos in a browser'),
    quorum: bench('quorum', 'a drive with strong order, beside bare etcd'),
    release: bench('release', 'the CPU time of small operations, beside that of the last release'),
    remote: bench('remote', 'the transfer of content between two devices'),
    repair: bench('repair', 'restoring the copies of a lost device'),
    retention: bench('retention', 'the cost of a history'),
    s3: bench('s3', "the S3 and WebDAV gateways, beside Ceph's and rclone's"),
    snapshot: bench('snapshot', 'giving and keeping the snapshot of a large drive'),
    sqlite: bench('sqlite', 'commits of a database on one of two devices'),
    stalls: bench('stalls', 'the longest stalls of a mount on a large drive'),
    sync: bench('sync', 'syncing two devices, beside Syncthing'),
    uploads: bench('uploads', 'small uploads, with and without the wait for a second holder'),
    wear: bench('wear', 'what a trickle of small writes costs the disks of two devices'),
  },
  soak: {
    agreement: { file: 'properties/agreement-seeds', about: 'random scripts on three devices, against a plain replay' },
    appends: { file: 'properties/append-seeds', about: 'many seeds of concurrent appends and writes' },
    apps: { file: 'soak/apps', about: 'real programs on three daemons while things fail' },
    balance: { file: 'soak/balance', about: 'the shares of five devices of different capacities', threads: 32 },
    churn: { file: 'soak/churn', about: 'two devices that keep creating and rewriting files', threads: 32 },
    confirmed: { file: 'soak/confirmed', about: 'what three servers confirm, while they are killed, frozen and wiped' },
    exhaustive: { file: 'properties/all-scripts', about: 'all short scripts on two devices, whenever they finalize' },
    fsrand: { file: 'posix/fsrand', about: 'random calls on a mount and on the disk, compared' },
    gc: { file: 'soak/gc', about: 'garbage collection while programs share chunks', threads: 96 },
    http: { file: 'soak/http', about: "the daemon's memory during large HTTP transfers" },
    bits: { file: 'soak/bits', about: 'flipped bits and zeroed pages in a store, alone and with a second device' },
    kill: { file: 'crash/kill', about: 'kill -9 of a daemon while programs write' },
    kills: { file: 'soak/kills', about: 'real programs that do not sync, while their daemon is killed 200 times' },
    large: { file: 'posix/large', about: 'a very large file, written and read back' },
    lines: { file: 'soak/lines', about: 'appends to shared files while devices fail', threads: 96 },
    merge: { file: 'properties/merge-seeds', about: 'many seeds of concurrent changes to a tree' },
    mutations: { file: 'soak/mutations', about: "whether the merge's tests notice a broken rule" },
    namespaces: { file: 'network/namespaces', about: 'three devices on a private network that is cut' },
    placement: { file: 'soak/placement', about: 'daemons that lose two of their number', threads: 32 },
    plans: { file: 'sim/placement/command', about: 'a simulation of placement plans' },
    reviews: {
      file: 'properties/review-seeds',
      about: 'offline work with reused names, hard links and a storage device',
    },
    self: { file: 'posix/self', about: 'building dfs on a mount' },
    sizes: { file: 'soak/sizes', about: 'large files, logs, databases, folders and merges on three daemons' },
    stress: { file: 'network/stress', about: 'random work on two connected devices' },
    upgrade: { file: 'soak/upgrade', about: 'drives of the last release, upgraded while programs write' },
    years: { file: 'soak/years', about: 'five years of light use, compared with a fresh copy', threads: 32 },
  },
}

/** The script that runs if none is named. */
export const DEFAULTS: Record<string, string | undefined> = { bench: 'local' }
