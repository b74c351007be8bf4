/*
 * Seals the records of the intent ring (docs/internals/formats.md, "Intent ring") straight into a shared mapping of its
 * file. A record then costs no system call and no copy, and is in the page cache when the process dies.
 *
 * The ciphers are those of node's OpenSSL. If node does not export them, lib/log/intents/ uses libsodium and pwrite(2).
 */
#include "ring.h"

#include "openssl.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>

enum { LENGTH = 4, TAG = 16, KEY = 32, NONCE = 12 };

typedef struct { uint8_t *at; size_t length; } mapping;

static void unmap(mapping *m) {
  if (m->at != NULL) munmap(m->at, m->length);
  *m = (mapping){ NULL, 0 };
}

static void free_mapping(napi_env env, void *data, void *hint) {
  unmap(data);
  free(data);
}

/* mapFile(fd, length): returns a handle, or undefined. The file may be shorter, but only its part may be written. */
static napi_value map_file(napi_env env, napi_callback_info info) {
  napi_value arguments[2], result = NULL;
  size_t count = 2;
  int32_t fd;
  uint32_t length;
  napi_get_cb_info(env, info, &count, arguments, NULL, NULL);
  if (napi_get_value_int32(env, arguments[0], &fd) != napi_ok || napi_get_value_uint32(env, arguments[1], &length) != napi_ok)
    return fail(env, "mapFile: invalid arguments");
  mapping *m = malloc(sizeof *m);
  void *at = m == NULL ? MAP_FAILED : mmap(NULL, length, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (at == MAP_FAILED) {
    free(m);
    return NULL;
  }
  /* A child must not keep the file in use. */
  madvise(at, length, MADV_DONTFORK);
  *m = (mapping){ at, length };
  if (napi_create_external(env, m, free_mapping, NULL, &result) != napi_ok) free_mapping(env, m, NULL);
  return result;
}

/* unmapFile(handle): may be called twice. */
static napi_value unmap_file(napi_env env, napi_callback_info info) {
  napi_value handle;
  size_t count = 1;
  void *m;
  napi_get_cb_info(env, info, &count, &handle, NULL, NULL);
  if (napi_get_value_external(env, handle, &m) != napi_ok) return fail(env, "unmapFile: invalid arguments");
  unmap(m);
  return NULL;
}

/* seal(target, at, number, head, data): the target is a mapping or a buffer. `data` may be undefined. */
static napi_value seal(napi_env env, napi_callback_info info) {
  napi_value arguments[5];
  size_t count = 5, room, head_length, data_length;
  cipher *c;
  uint32_t at;
  int64_t number;
  mapping *m = NULL;
  napi_get_cb_info(env, info, &count, arguments, NULL, (void **)&c);
  if (napi_get_value_uint32(env, arguments[1], &at) != napi_ok || napi_get_value_int64(env, arguments[2], &number) != napi_ok)
    return fail(env, "seal: invalid arguments");
  bool is_mapped = napi_get_value_external(env, arguments[0], (void **)&m) == napi_ok;
  uint8_t *out = is_mapped ? m->at : bytes(env, arguments[0], &room);
  if (is_mapped) room = m->length;
  const uint8_t *head = bytes(env, arguments[3], &head_length), *data = bytes(env, arguments[4], &data_length);
  size_t length = head_length + data_length;
  if (length > INT_MAX || (size_t)at + LENGTH + length + TAG > room) return fail(env, "seal: the record does not fit");

  /* Both architectures that this is built for are little endian. */
  uint8_t nonce[NONCE] = { 0 };
  memcpy(nonce, &number, sizeof number);
  memcpy(out + at, &(uint32_t){ (uint32_t)length }, LENGTH);
  out += at + LENGTH;
  /* OCB holds back a part of a block until the next call. */
  int first = 0, second = 0, last = 0;
  bool good = evp.init(c, NULL, NULL, NULL, nonce, 1) == 1 && evp.update(c, out, &first, head, (int)head_length) == 1
    && (data_length == 0 || evp.update(c, out + first, &second, data, (int)data_length) == 1)
    && evp.final(c, out + first + second, &last) == 1 && evp.control(c, GET_TAG, TAG, out + length) == 1;
  return good ? NULL : fail(env, "seal: the cipher has failed");
}

static void free_cipher(napi_env env, void *data, void *hint) { evp.free(data); }

/* recordSealer(cipherName, key): returns the function `seal`, or undefined if OpenSSL lacks the cipher. */
static napi_value record_sealer(napi_env env, napi_callback_info info) {
  napi_value arguments[2], result = NULL;
  size_t count = 2, key_length;
  char name[32];
  napi_get_cb_info(env, info, &count, arguments, NULL, NULL);
  const uint8_t *key = bytes(env, arguments[1], &key_length);
  if (key_length != KEY || napi_get_value_string_latin1(env, arguments[0], name, sizeof name, NULL) != napi_ok)
    return fail(env, "recordSealer: invalid arguments");
  const void *type = evp.by_name(name);
  cipher *c = type == NULL ? NULL : evp.new();
  if (c == NULL) return NULL;
  if (evp.init(c, type, NULL, key, NULL, 1) == 1 && napi_create_function(env, "seal", NAPI_AUTO_LENGTH, seal, c, &result) == napi_ok
    && napi_add_finalizer(env, result, c, free_cipher, NULL, NULL) == napi_ok) return result;
  evp.free(c);
  return NULL;
}

static bool has_aes(void) {
#if defined(__x86_64__)
  return __builtin_cpu_supports("aes");
#elif defined(__aarch64__)
  return (getauxval(AT_HWCAP) & HWCAP_AES) != 0;
#else
  return false;
#endif
}

void ring_init(napi_env env, napi_value exports) {
  if (!find_openssl()) return;
  const struct { const char *name; napi_callback function; } functions[] = {
    { "mapFile", map_file }, { "unmapFile", unmap_file }, { "recordSealer", record_sealer },
  };
  napi_value value;
  for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
    napi_create_function(env, functions[i].name, NAPI_AUTO_LENGTH, functions[i].function, NULL, &value);
    napi_set_named_property(env, exports, functions[i].name, value);
  }
  napi_get_boolean(env, has_aes(), &value);
  napi_set_named_property(env, exports, "hasAes", value);
}
