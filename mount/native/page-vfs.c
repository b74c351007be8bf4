/*
 * A SQLite extension with a VFS that stamps and verifies each page of an index and of its WAL (page-sum.h). It passes
 * databases of any other format through, so it can be the default VFS. lib/store/index/page-checks.ts loads it.
 */
#include "page-sum.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <sqlite3ext.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static const sqlite3_api_routines *sqlite3_api;

enum { WAL_HEADER_BYTES = 32, FRAME_HEADER_BYTES = 24, FRAME_BYTES = FRAME_HEADER_BYTES + PAGE_BYTES };
/* Offsets in the header of a database. */
enum { PAGE_SIZE_AT = 16, RESERVED_AT = 20 };
enum { MAX_NOTES_BYTES = 64 << 10 };

typedef struct file {
  sqlite3_file base;
  sqlite3_file *real;
  /* The database, which is this file itself or the one whose WAL it is. */
  struct file *main;

  /* Of a database. */
  const char *name;
  sqlite3 **connection;
  bool is_checked;
  bool is_checkpointing;
  /* The checkpoint has just read a damaged page from the WAL. */
  bool is_copying_damage;
  uint32_t last_damaged;
} file;

#define REAL(f) (((file *)(f))->real)
#define CALL(f, method, ...) REAL(f)->pMethods->method(REAL(f), ##__VA_ARGS__)

/* --- damage ----------------------------------------------------------------- */

/* Appends a line to the file NAME-damage. The note cannot go into the database, and a full disk may lose it. */
static void note(const file *main, const char *what, uint32_t number) {
  char path[PATH_MAX];
  struct stat notes, database;
  if (snprintf(path, sizeof path, "%s-damage", main->name) >= (int)sizeof path || stat(main->name, &database) != 0) return;
  const int fd = open(path, O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
  if (fd < 0) return;
  const bool is_plain = fstat(fd, &notes) == 0 && S_ISREG(notes.st_mode) && notes.st_nlink == 1;
  /* Root may be serving the store of another user. */
  const bool is_owned = is_plain && (notes.st_uid == database.st_uid || (notes.st_size == 0 && fchown(fd, database.st_uid, database.st_gid) == 0));
  if (is_owned && notes.st_size < MAX_NOTES_BYTES) dprintf(fd, "%lld %s %u\n", (long long)time(NULL), what, number);
  close(fd);
}

/*
 * SQLite answers SQLITE_IOERR by rolling back the transaction, which a half-done change needs. A query must not cause
 * that. Plain SQLITE_CORRUPT would make the commit fail, but an extended code fails only the statement.
 */
static int damage_error(const file *main) {
  if (!main->connection) return SQLITE_IOERR_DATA;
  for (sqlite3_stmt *one = NULL; (one = sqlite3_next_stmt(*main->connection, one));)
    if (sqlite3_stmt_busy(one) && !sqlite3_stmt_readonly(one)) return SQLITE_IOERR_DATA;
  return SQLITE_CORRUPT_INDEX;
}

/* Returns whether the page, which was read at `at`, is intact now. Nobody writes to a place that a connection may read. */
static bool verify_page(file *f, uint8_t *page, sqlite3_int64 at, uint32_t number) {
  const int found = page_verify(page, number);
  if (found >= 0) {
    /* This fails on a read-only connection. */
    CALL(f, xWrite, page + found, 1, at + found);
    note(f->main, "corrected", number);
  }
  return found != PAGE_DAMAGED;
}

/* --- reading and writing ------------------------------------------------------ */

/* Call it with each page that may be the first of the database. */
static void detect_format(file *main, const uint8_t *page) {
  const bool is_header = memcmp(page, "SQLite format 3", 16) == 0 && page[PAGE_SIZE_AT] == PAGE_BYTES >> 8;
  if (is_header && page[RESERVED_AT] == TRAILER_BYTES) main->is_checked = true;
}

/* SQLite reads the header without a lock, and reads the whole page before it relies on it. So damage is no error yet. */
static int read_header(file *f, void *to, int bytes, sqlite3_int64 at) {
  uint8_t page[PAGE_BYTES];
  if (CALL(f, xRead, page, PAGE_BYTES, 0) != SQLITE_OK) return CALL(f, xRead, to, bytes, at);
  detect_format(f, page);
  if (page_has_magic(page) && page_number(page) <= 1) f->is_checked = true;
  if (f->is_checked) page_verify(page, 1);
  memcpy(to, page + at, bytes);
  return SQLITE_OK;
}

static int read_file(sqlite3_file *p, void *to, int bytes, sqlite3_int64 at) {
  file *f = (file *)p, *main = f->main;
  if (f == main && bytes < PAGE_BYTES && at + bytes <= PAGE_BYTES) return read_header(f, to, bytes, at);
  const int result = CALL(f, xRead, to, bytes, at);
  /* A short read gives zeros. SQLite expects those of a new database, and refuses a file that has been truncated. */
  if (result != SQLITE_OK) return result;
  if (f != main && bytes == FRAME_BYTES) {
    /* A recovery reads whole frames. A torn one is no error: it fails SQLite's own checksum, and ends the log. */
    if (main->is_checked) verify_page(f, (uint8_t *)to + FRAME_HEADER_BYTES, at + FRAME_HEADER_BYTES, 0);
    return SQLITE_OK;
  }
  if (bytes != PAGE_BYTES) return SQLITE_OK;
  if (!main->is_checked) detect_format(main, to);
  const uint32_t number = f == main ? at / PAGE_BYTES + 1 : 0;
  const bool is_intact = !main->is_checked || verify_page(f, to, at, number);
  main->is_copying_damage = main->is_checkpointing && !is_intact;
  if (is_intact) return SQLITE_OK;
  if (number == 0 || number != main->last_damaged) note(main, "damaged", number);
  main->last_damaged = number;
  /* A checkpoint copies the page as it is, so that the rest of the log is not held up. */
  return main->is_copying_damage ? SQLITE_OK : damage_error(main);
}

static int write_stamped(file *f, const void *from, sqlite3_int64 at, uint32_t number) {
  uint8_t page[PAGE_BYTES];
  memcpy(page, from, PAGE_BYTES);
  page_stamp(page, number);
  return CALL(f, xWrite, page, PAGE_BYTES, at);
}

/* The page of a frame comes before its header, so its number is not known. */
static int write_wal(file *f, const void *from, int bytes, sqlite3_int64 at) {
  const sqlite3_int64 in_frame = (at - WAL_HEADER_BYTES) % FRAME_BYTES;
  const bool is_header = at == 0 ? bytes == WAL_HEADER_BYTES : in_frame == 0 && bytes == FRAME_HEADER_BYTES;
  if (is_header) return CALL(f, xWrite, from, bytes, at);
  /* SQLite has computed the frame's checksum already, and the stamp must not change it. */
  if (in_frame != FRAME_HEADER_BYTES || bytes != PAGE_BYTES || !page_is_neutral(from)) return SQLITE_IOERR_WRITE;
  return write_stamped(f, from, at, 0);
}

static int write_any(file *f, const void *from, int bytes, sqlite3_int64 at) {
  file *main = f->main;
  if (f == main && at == 0 && bytes == PAGE_BYTES) detect_format(main, from);
  if (!main->is_checked || main->is_copying_damage) return CALL(f, xWrite, from, bytes, at);
  if (f != main) return write_wal(f, from, bytes, at);
  return bytes == PAGE_BYTES ? write_stamped(f, from, at, at / PAGE_BYTES + 1) : SQLITE_IOERR_WRITE;
}

/* SQLite takes only ENOSPC for a full disk. */
static int write_file(sqlite3_file *f, const void *from, int bytes, sqlite3_int64 at) {
  const int result = write_any((file *)f, from, bytes, at);
  int cause = 0;
  if (result == SQLITE_IOERR_WRITE) CALL(f, xFileControl, SQLITE_FCNTL_LAST_ERRNO, &cause);
  return cause == EDQUOT ? SQLITE_FULL : result;
}

/* --- other methods ------------------------------------------------------------ */

/* `PRAGMA page_checksums` returns 1 or 0. `PRAGMA page_checksums = ON` asks for them in a database without pages. */
static int answer_pragma(file *f, char **arguments) {
  int reserved = TRAILER_BYTES;
  if (!arguments[2]) return (arguments[0] = sqlite3_mprintf("%d", f->is_checked)) ? SQLITE_OK : SQLITE_NOMEM;
  return sqlite3_file_control(*f->connection, "main", SQLITE_FCNTL_RESERVE_BYTES, &reserved);
}

static int control(sqlite3_file *p, int operation, void *argument) {
  file *f = (file *)p;
  if (operation == SQLITE_FCNTL_PDB) f->connection = argument;
  if (operation == SQLITE_FCNTL_CKPT_START) f->is_checkpointing = true;
  if (operation == SQLITE_FCNTL_CKPT_DONE) f->is_checkpointing = f->is_copying_damage = false;
  if (operation == SQLITE_FCNTL_PRAGMA && strcmp(((char **)argument)[1], "page_checksums") == 0) return answer_pragma(f, argument);
  return CALL(f, xFileControl, operation, argument);
}

/* With these two, SQLite would read parts of a page, or map it. */
static int characteristics(sqlite3_file *f) {
  return CALL(f, xDeviceCharacteristics) & ~(((file *)f)->main->is_checked ? SQLITE_IOCAP_SUBPAGE_READ : 0);
}

static int fetch(sqlite3_file *f, sqlite3_int64 at, int bytes, void **to) {
  *to = NULL;
  return ((file *)f)->main->is_checked ? SQLITE_OK : CALL(f, xFetch, at, bytes, to);
}

static int unfetch(sqlite3_file *f, sqlite3_int64 at, void *page) { return CALL(f, xUnfetch, at, page); }
static int close_file(sqlite3_file *f) { return CALL(f, xClose); }
static int truncate_file(sqlite3_file *f, sqlite3_int64 bytes) { return CALL(f, xTruncate, bytes); }
static int sync_file(sqlite3_file *f, int flags) { return CALL(f, xSync, flags); }
static int file_size(sqlite3_file *f, sqlite3_int64 *bytes) { return CALL(f, xFileSize, bytes); }
static int lock(sqlite3_file *f, int level) { return CALL(f, xLock, level); }
static int unlock(sqlite3_file *f, int level) { return CALL(f, xUnlock, level); }
static int check_lock(sqlite3_file *f, int *is_held) { return CALL(f, xCheckReservedLock, is_held); }
static int sector_size(sqlite3_file *f) { return CALL(f, xSectorSize); }
static int shm_map(sqlite3_file *f, int n, int bytes, int extends, void volatile **to) { return CALL(f, xShmMap, n, bytes, extends, to); }
static int shm_lock(sqlite3_file *f, int first, int count, int flags) { return CALL(f, xShmLock, first, count, flags); }
static void shm_barrier(sqlite3_file *f) { CALL(f, xShmBarrier); }
static int shm_unmap(sqlite3_file *f, int deletes) { return CALL(f, xShmUnmap, deletes); }

static const sqlite3_io_methods METHODS = {
    3,          close_file, read_file,   write_file,      truncate_file, sync_file, file_size,   lock,      unlock,
    check_lock, control,    sector_size, characteristics, shm_map,       shm_lock,  shm_barrier, shm_unmap, fetch,
    unfetch,
};

/* --- the VFS ------------------------------------------------------------------ */

typedef struct {
  /* A copy of the real one, whose other methods work on it too. */
  sqlite3_vfs base;
  sqlite3_vfs *real;
} vfs;

static int open_file(sqlite3_vfs *v, sqlite3_filename name, sqlite3_file *p, int flags, int *opened) {
  sqlite3_vfs *real = ((vfs *)v)->real;
  file *f = (file *)p;
  sqlite3_file *database = flags & SQLITE_OPEN_WAL ? sqlite3_database_file_object(name) : NULL;
  if (database ? database->pMethods != &METHODS : !(flags & SQLITE_OPEN_MAIN_DB)) return real->xOpen(real, name, p, flags, opened);
  *f = (file){.real = (sqlite3_file *)(f + 1), .main = database ? (file *)database : f, .name = name};
  const int result = real->xOpen(real, name, f->real, flags, opened);
  if (result != SQLITE_OK) return result;
  p->pMethods = &METHODS;
  return SQLITE_OK;
}

static void wrap(vfs *own, const char *name, const char *real, bool is_default) {
  if (sqlite3_vfs_find(name)) return;
  own->real = sqlite3_vfs_find(real);
  own->base = *own->real;
  own->base.zName = name;
  own->base.szOsFile += sizeof(file);
  own->base.xOpen = open_file;
  sqlite3_vfs_register(&own->base, is_default);
}

/* SQLite derives this name from that of the file, dfs.node. Each thread loads the extension. */
__attribute__((visibility("default"))) int sqlite3_dfs_init(sqlite3 *db, char **error, const sqlite3_api_routines *api) {
  static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
  static vfs shared, exclusive;
  pthread_mutex_lock(&mutex);
  sqlite3_api = api;
  wrap(&shared, "dfs", "unix", true);
  wrap(&exclusive, "dfs-excl", "unix-excl", false);
  pthread_mutex_unlock(&mutex);
  return SQLITE_OK_LOAD_PERMANENTLY;
}
