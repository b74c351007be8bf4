/*
 * The limit of `npm run bench`: a FUSE daemon that keeps all in memory, encrypts nothing, syncs nothing and
 * checks nothing. It asks the kernel for what dfs asks for, and so gets the same requests: what remains is the
 * kernel's part and the wake-ups, which no daemon can do without.
 *
 *   limit DIR     mounts at DIR, as root, and ends when it is unmounted
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define MOST ((uint32_t)1 << 20)
#define BUCKETS (1u << 20)
#define FOREVER (1u << 30)
#define SMALL 65536
#define UNANSWERED (1 << 30)

typedef struct name name;
typedef struct node {
  uint32_t mode, links, uid, gid, rdev;
  uint64_t size, room, known;
  struct timespec time;
  uint8_t *data;      /* of a file; the target of a symlink */
  name *first, *last; /* in a directory, in the order in which they came */
  uint64_t parent;
} node;

struct name {
  uint64_t dir, of, serial;
  name *same, *next, *before; /* of one bucket; of one directory */
  char text[];
};

static node **nodes;
static uint64_t count = 1, room = 1 << 16, serial = 2;
static name *buckets[BUCKETS];

static void *need(void *memory) {
  if (memory == NULL) {
    perror("limit");
    exit(1);
  }
  return memory;
}

static name **find(uint64_t dir, const char *text) {
  uint64_t h = dir * 0x9e3779b97f4a7c15u;
  for (const char *c = text; *c; c++) h = (h ^ (uint8_t)*c) * 0x100000001b3u;
  name **at = &buckets[(h ^ h >> 32) % BUCKETS];
  while (*at != NULL && ((*at)->dir != dir || strcmp((*at)->text, text) != 0)) at = &(*at)->same;
  return at;
}

static uint64_t make(uint64_t parent, uint32_t mode, const struct fuse_in_header *by) {
  if (++count == room) nodes = need(realloc(nodes, (room *= 2) * sizeof *nodes));
  node *n = nodes[count] = need(calloc(1, sizeof *n));
  n->mode = mode;
  n->links = S_ISDIR(mode) ? 2 : 0;
  n->uid = by->uid;
  n->gid = by->gid;
  n->parent = parent;
  clock_gettime(CLOCK_REALTIME_COARSE, &n->time);
  return count;
}

static void put(uint64_t dir, const char *text, uint64_t of) {
  name **at = find(dir, text), *n = need(malloc(sizeof *n + strlen(text) + 1));
  node *d = nodes[dir];
  *n = (name){ .dir = dir, .of = of, .serial = ++serial, .before = d->last };
  strcpy(n->text, text);
  *at = n;
  if (d->last) d->last->next = n;
  else d->first = n;
  d->last = n;
  if (!S_ISDIR(nodes[of]->mode)) nodes[of]->links++;
  nodes[of]->parent = dir;
}

static void reap(uint64_t id) {
  node *n = nodes[id];
  if (n == NULL || n->known > 0 || n->links > 0) return;
  free(n->data);
  free(n);
  nodes[id] = NULL;
}

static void take_away(name **at) {
  name *n = *at;
  node *d = nodes[n->dir], *of = nodes[n->of];
  *at = n->same;
  *(n->before ? &n->before->next : &d->first) = n->next;
  *(n->next ? &n->next->before : &d->last) = n->before;
  if (S_ISDIR(of->mode)) of->links = 0;
  else of->links--;
  reap(n->of);
  free(n);
}

static void attributes(struct fuse_attr *a, uint64_t id) {
  const node *n = nodes[id];
  *a = (struct fuse_attr){ .ino = id, .size = n->size, .blocks = (n->size + 511) / 512, .mode = n->mode, .nlink = n->links, .uid = n->uid, .gid = n->gid,
    .rdev = n->rdev, .blksize = 4096, .atime = n->time.tv_sec, .mtime = n->time.tv_sec, .ctime = n->time.tv_sec,
    .atimensec = n->time.tv_nsec, .mtimensec = n->time.tv_nsec, .ctimensec = n->time.tv_nsec };
}

/* An entry that the kernel keeps; `id` 0: it keeps that there is none. */
static int entry(struct fuse_entry_out *e, uint64_t id) {
  *e = (struct fuse_entry_out){ .nodeid = id, .entry_valid = FOREVER, .attr_valid = FOREVER };
  if (id == 0) return sizeof *e;
  nodes[id]->known++;
  attributes(&e->attr, id);
  return sizeof *e;
}

static int attr_out(struct fuse_attr_out *a, uint64_t id) {
  *a = (struct fuse_attr_out){ .attr_valid = FOREVER };
  attributes(&a->attr, id);
  return sizeof *a;
}

static int opened(struct fuse_open_out *o) {
  *o = (struct fuse_open_out){ .open_flags = FOPEN_KEEP_CACHE | (1 << 5) /* FOPEN_NOFLUSH */ };
  return sizeof *o;
}

static void resize(node *n, uint64_t size) {
  if (size > n->room) {
    uint64_t bytes = size <= SMALL ? size : n->room * 2 > size ? n->room * 2 : size;
    n->data = need(realloc(n->data, bytes));
    n->room = bytes;
  }
  if (size > n->size) memset(n->data + n->size, 0, size - n->size);
  n->size = size;
}

static int write_to(node *n, const struct fuse_write_in *w, struct fuse_write_out *out) {
  uint64_t end = w->offset + w->size;
  if (end > n->size) {
    if (w->offset > n->size || end > n->room) resize(n, end);
    n->size = end;
  }
  memcpy(n->data + w->offset, w + 1, w->size);
  clock_gettime(CLOCK_REALTIME_COARSE, &n->time);
  *out = (struct fuse_write_out){ .size = w->size };
  return sizeof *out;
}

static int set(node *n, uint64_t id, const struct fuse_setattr_in *s, void *out) {
  if (s->valid & FATTR_SIZE) resize(n, s->size);
  if (s->valid & FATTR_MODE) n->mode = (n->mode & S_IFMT) | (s->mode & 07777);
  if (s->valid & FATTR_UID) n->uid = s->uid;
  if (s->valid & FATTR_GID) n->gid = s->gid;
  if (s->valid & FATTR_MTIME) n->time = (struct timespec){ (time_t)s->mtime, s->mtimensec };
  return attr_out(out, id);
}

/* Entries after the one with this serial number, as many as fit. */
static int list(uint64_t id, const struct fuse_read_in *r, char *out, bool plus) {
  size_t used = 0, head = plus ? sizeof(struct fuse_direntplus) : sizeof(struct fuse_dirent);
  const name *n = nodes[id]->first;
  if (r->offset > 0) for (n = nodes[id]->last; n != NULL && n->before != NULL && n->before->serial > r->offset; n = n->before);
  if (n != NULL && n->serial <= r->offset) n = n->next;
  for (; n != NULL; n = n->next) {
    size_t length = strlen(n->text), whole = (head + length + 7) & ~(size_t)7;
    if (used + whole > r->size) break;
    memset(out + used, 0, whole);
    if (plus) entry((void *)(out + used), n->of);
    struct fuse_dirent *d = (void *)(out + used + head - sizeof *d);
    d->ino = n->of;
    d->off = n->serial;
    d->namelen = (uint32_t)length;
    d->type = nodes[n->of]->mode >> 12;
    memcpy(d->name, n->text, length);
    used += whole;
  }
  return (int)used;
}

static int begin(const struct fuse_init_in *in, struct fuse_init_out *out) {
  uint32_t flags = FUSE_ASYNC_READ | FUSE_ATOMIC_O_TRUNC | FUSE_BIG_WRITES | FUSE_DONT_MASK | FUSE_DO_READDIRPLUS | FUSE_READDIRPLUS_AUTO | FUSE_PARALLEL_DIROPS |
    FUSE_POSIX_ACL | FUSE_MAX_PAGES | FUSE_CACHE_SYMLINKS | FUSE_EXPLICIT_INVAL_DATA | FUSE_HANDLE_KILLPRIV_V2 | FUSE_SETXATTR_EXT;
  *out = (struct fuse_init_out){ .major = FUSE_KERNEL_VERSION, .minor = in->minor < FUSE_KERNEL_MINOR_VERSION ? in->minor : FUSE_KERNEL_MINOR_VERSION,
    .max_readahead = in->max_readahead, .flags = in->flags & flags, .max_background = 64, .congestion_threshold = 48, .max_write = MOST, .time_gran = 1, .max_pages = 256 };
  return sizeof *out;
}

static int rename_to(uint64_t from, const char *old, uint64_t to) {
  const char *new = old + strlen(old) + 1;
  name **at = find(from, old);
  if (*at == NULL) return -ENOENT;
  uint64_t of = (*at)->of;
  nodes[of]->known++;
  name **over = find(to, new);
  if (*over != NULL) take_away(over);
  take_away(find(from, old));
  if (S_ISDIR(nodes[of]->mode)) nodes[of]->links = 2;
  put(to, new, of);
  nodes[of]->known--;
  return 0;
}

/* Gives the bytes of the answer in `out`, or a negated errno. `*data`: what is sent instead of `out`. */
static int answer(const struct fuse_in_header *h, const char *in, char *out, const uint8_t **data) {
  uint64_t id = h->nodeid;
  node *n = id < room ? nodes[id] : NULL;
  switch (h->opcode) {
  case FUSE_INIT: return begin((const void *)in, (void *)out);
  case FUSE_LOOKUP: {
    name *found = *find(id, in);
    return entry((void *)out, found ? found->of : 0);
  }
  case FUSE_FORGET:
    n->known -= ((const struct fuse_forget_in *)in)->nlookup;
    reap(id);
    return UNANSWERED;
  case FUSE_BATCH_FORGET: {
    const struct fuse_batch_forget_in *all = (const void *)in;
    const struct fuse_forget_one *one = (const void *)(all + 1);
    for (uint32_t i = 0; i < all->count; i++) {
      nodes[one[i].nodeid]->known -= one[i].nlookup;
      reap(one[i].nodeid);
    }
    return UNANSWERED;
  }
  case FUSE_INTERRUPT: return UNANSWERED;
  case FUSE_GETATTR: return attr_out((void *)out, id);
  case FUSE_SETATTR: return set(n, id, (const void *)in, out);
  case FUSE_READLINK: *data = n->data; return (int)n->size;
  case FUSE_SYMLINK: {
    const char *target = in + strlen(in) + 1;
    uint64_t made = make(id, S_IFLNK | 0777, h);
    resize(nodes[made], strlen(target));
    memcpy(nodes[made]->data, target, strlen(target));
    put(id, in, made);
    return entry((void *)out, made);
  }
  case FUSE_MKNOD: case FUSE_MKDIR: {
    const struct fuse_mknod_in *k = (const void *)in;
    bool is_dir = h->opcode == FUSE_MKDIR;
    uint32_t umask = is_dir ? ((const struct fuse_mkdir_in *)in)->umask : k->umask;
    uint64_t made = make(id, (is_dir ? S_IFDIR : 0) | (k->mode & ~umask), h);
    put(id, in + (is_dir ? sizeof(struct fuse_mkdir_in) : sizeof *k), made);
    return entry((void *)out, made);
  }
  case FUSE_CREATE: {
    const struct fuse_create_in *c = (const void *)in;
    uint64_t made = make(id, c->mode & ~c->umask, h);
    put(id, in + sizeof *c, made);
    int length = entry((void *)out, made);
    return length + opened((void *)(out + length));
  }
  case FUSE_LINK: {
    uint64_t of = ((const struct fuse_link_in *)in)->oldnodeid;
    put(id, in + sizeof(struct fuse_link_in), of);
    return entry((void *)out, of);
  }
  case FUSE_UNLINK: case FUSE_RMDIR: {
    name **at = find(id, in);
    if (*at == NULL) return -ENOENT;
    if (h->opcode == FUSE_RMDIR && nodes[(*at)->of]->first != NULL) return -ENOTEMPTY;
    take_away(at);
    return 0;
  }
  case FUSE_RENAME: return rename_to(id, in + sizeof(struct fuse_rename_in), ((const struct fuse_rename_in *)in)->newdir);
  case FUSE_RENAME2: return rename_to(id, in + sizeof(struct fuse_rename2_in), ((const struct fuse_rename2_in *)in)->newdir);
  case FUSE_OPEN:
    if (((const struct fuse_open_in *)in)->flags & O_TRUNC) n->size = 0;
    return opened((void *)out);
  case FUSE_READ: {
    const struct fuse_read_in *r = (const void *)in;
    if (r->offset >= n->size) return 0;
    *data = n->data + r->offset;
    return (int)(n->size - r->offset < r->size ? n->size - r->offset : r->size);
  }
  case FUSE_WRITE: return write_to(n, (const void *)in, (void *)out);
  case FUSE_READDIR: return list(id, (const void *)in, out, false);
  case FUSE_READDIRPLUS: return list(id, (const void *)in, out, true);
  case FUSE_GETXATTR: return -ENODATA;
  case FUSE_STATFS:
    *(struct fuse_statfs_out *)out = (struct fuse_statfs_out){ .st = { .blocks = 1 << 30, .bfree = 1 << 29, .bavail = 1 << 29, .bsize = 4096, .frsize = 4096, .namelen = 255 } };
    return sizeof(struct fuse_statfs_out);
  case FUSE_RELEASE: case FUSE_RELEASEDIR: case FUSE_FSYNC: case FUSE_FSYNCDIR: case FUSE_DESTROY: return 0;
  default: return -ENOSYS;
  }
}

int main(int argc, char **argv) {
  char options[100];
  int fuse = open("/dev/fuse", O_RDWR | O_CLOEXEC);
  if (argc != 2 || fuse < 0) {
    fprintf(stderr, argc == 2 ? "limit: no /dev/fuse\n" : "limit DIR\n");
    return 2;
  }
  snprintf(options, sizeof options, "fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other,default_permissions,max_read=%u", fuse, MOST);
  nodes = need(calloc(room, sizeof *nodes));
  struct fuse_in_header root = { 0 };
  count = FUSE_ROOT_ID - 1;
  make(FUSE_ROOT_ID, S_IFDIR | 0755, &root);
  if (mount("limit", argv[1], "fuse.limit", MS_NOSUID | MS_NODEV, options) != 0) {
    perror("limit: mount");
    return 1;
  }
  size_t length = MOST + 16384;
  char *request = need(aligned_alloc(4096, length)), *out = need(malloc(MOST + 4096));
  for (;;) {
    ssize_t got = read(fuse, request, length);
    if (got < 0 && (errno == EINTR || errno == ENOENT)) continue;
    if (got < 0) return errno == ENODEV ? 0 : 1;
    const struct fuse_in_header *h = (const void *)request;
    const uint8_t *data = NULL;
    int result = answer(h, request + sizeof *h, out, &data);
    if (result == UNANSWERED) continue;
    struct fuse_out_header head = { (uint32_t)(sizeof head + (result > 0 ? (size_t)result : 0)), result < 0 ? result : 0, h->unique };
    struct iovec io[2] = { { &head, sizeof head }, { data ? (void *)(uintptr_t)data : out, result > 0 ? (size_t)result : 0 } };
    /* ENOENT: the request was aborted. */
    if (writev(fuse, io, result > 0 ? 2 : 1) < 0 && errno != ENOENT) return 1;
  }
}
