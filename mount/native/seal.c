/*
 * Encrypts and decrypts the pieces of a sealed chunk (docs/internals/formats.md, "Sealed chunk") with ChaCha20-Poly1305 from
 * node's bundled OpenSSL, which is more than twice as fast as libsodium's. XChaCha20 consists of HChaCha20, which
 * derives a key for the chunk, and ChaCha20 with that key.
 *
 * OpenSSL's functions are looked up at run time. If node does not export them, the addon has no `sealPieces`, and
 * lib/seal/pieces.ts uses libsodium.
 */
#include "seal.h"

#include "openssl.h"

#include <stdlib.h>
#include <string.h>

enum { AD = 40, LAST = 38, KEY = 32, HASH = 32, NONCE = 12 };

/* Each JavaScript thread has its own. */
typedef struct ciphers { cipher *sealing, *opening; } ciphers;

static uint32_t turned(uint32_t x, int n) { return x << n | x >> (32 - n); }

static void quarter(uint32_t *x, int a, int b, int c, int d) {
  x[a] += x[b]; x[d] = turned(x[d] ^ x[a], 16);
  x[c] += x[d]; x[b] = turned(x[b] ^ x[c], 12);
  x[a] += x[b]; x[d] = turned(x[d] ^ x[a], 8);
  x[c] += x[d]; x[b] = turned(x[b] ^ x[c], 7);
}

/* draft-irtf-cfrg-xchacha-03, 2.2. Both architectures that this is built for are little endian. */
static void hchacha20(uint8_t out[KEY], const uint8_t key[KEY], const uint8_t in[16]) {
  uint32_t x[16] = { 0x61707865, 0x3320646e, 0x79622d32, 0x6b206574 };
  memcpy(x + 4, key, KEY);
  memcpy(x + 12, in, 16);
  for (int i = 0; i < 10; i++) {
    quarter(x, 0, 4, 8, 12); quarter(x, 1, 5, 9, 13); quarter(x, 2, 6, 10, 14); quarter(x, 3, 7, 11, 15);
    quarter(x, 0, 5, 10, 15); quarter(x, 1, 6, 11, 12); quarter(x, 2, 7, 8, 13); quarter(x, 3, 4, 9, 14);
  }
  memcpy(out, x, 16);
  memcpy(out + 16, x + 12, 16);
}

/* Initializes `c` with the key of the chunk whose content hash is `h`. */
static bool begin(cipher *c, const uint8_t *key, const uint8_t *h, int encrypt) {
  uint8_t chunk_key[KEY];
  hchacha20(chunk_key, key, h);
  bool good = evp.init(c, NULL, NULL, chunk_key, NULL, encrypt) == 1;
  memset(chunk_key, 0, sizeof chunk_key);
  __asm__ volatile("" : : "r"(chunk_key) : "memory");
  return good;
}

static void nonce_of(uint8_t nonce[NONCE], const uint8_t *h, uint32_t piece) {
  memset(nonce, 0, 4);
  memcpy(nonce + 4, h + 16, 4);
  memcpy(nonce + 8, &piece, 4);
}

/* Reads the key, associated data and hash, which are the first arguments of both calls. */
static bool secrets(napi_env env, const napi_value *arguments, const uint8_t **key, uint8_t ad[AD], const uint8_t **h) {
  size_t key_length, ad_length, h_length;
  *key = bytes(env, arguments[0], &key_length);
  const uint8_t *given = bytes(env, arguments[1], &ad_length);
  *h = bytes(env, arguments[2], &h_length);
  if (key_length != KEY || ad_length != AD || h_length != HASH) return false;
  memcpy(ad, given, AD);
  return true;
}

/* sealPieces(key, ad, h, plain, out): seals a whole chunk, and returns the number of bytes written. */
static napi_value seal_pieces(napi_env env, napi_callback_info info) {
  napi_value arguments[5];
  size_t count = 5, left, room;
  ciphers *own;
  const uint8_t *key, *h;
  uint8_t ad[AD], nonce[NONCE];
  napi_get_cb_info(env, info, &count, arguments, NULL, (void **)&own);
  if (count != 5 || !secrets(env, arguments, &key, ad, &h)) return fail(env, "sealPieces: invalid arguments");
  const uint8_t *plain = bytes(env, arguments[3], &left);
  uint8_t *start = bytes(env, arguments[4], &room), *out = start;
  if (left == 0 || room < left + (left + PIECE - 1) / PIECE * TAG) return fail(env, "sealPieces: empty input, or output buffer too small");
  bool good = begin(own->sealing, key, h, 1);
  for (uint32_t piece = 0; good && left > 0; piece++) {
    int size = left < PIECE ? (int)left : PIECE, n;
    left -= (size_t)size;
    ad[LAST] = left == 0;
    nonce_of(nonce, h, piece);
    good = evp.init(own->sealing, NULL, NULL, NULL, nonce, 1) == 1 && evp.update(own->sealing, NULL, &n, ad, AD) == 1
      && evp.update(own->sealing, out, &n, plain, size) == 1 && evp.final(own->sealing, out + size, &n) == 1
      && evp.control(own->sealing, GET_TAG, TAG, out + size) == 1;
    plain += size;
    out += size + TAG;
  }
  return good ? number(env, (double)(out - start)) : fail(env, "sealPieces: OpenSSL failed");
}

/* Decrypts consecutive pieces, `length` bytes including their tags, into `out`. Modifies `ad`. */
static bool open_run(cipher *c, const uint8_t *key, uint8_t ad[AD], const uint8_t *h, uint32_t plain_length, uint32_t piece, const uint8_t *sealed,
  size_t length, uint8_t *out) {
  uint8_t nonce[NONCE], tag[TAG];
  uint64_t end = (uint64_t)piece * PIECE;
  bool good = begin(c, key, h, 0);
  for (; good && length > 0; piece++) {
    int size = (length < PIECE + TAG ? (int)length : PIECE + TAG) - TAG, n;
    end += (uint64_t)size;
    ad[LAST] = end == plain_length;
    nonce_of(nonce, h, piece);
    memcpy(tag, sealed + size, TAG);
    good = evp.init(c, NULL, NULL, NULL, nonce, 0) == 1 && evp.control(c, SET_TAG, TAG, tag) == 1
      && evp.update(c, NULL, &n, ad, AD) == 1 && evp.update(c, out, &n, sealed, size) == 1 && evp.final(c, out + size, &n) == 1;
    out += size;
    sealed += size + TAG;
    length -= (size_t)size + TAG;
  }
  return good;
}

/*
 * openPieces(key, ad, h, plainLength, firstPiece, sealed, out): returns whether all pieces are authentic. `out` must
 * have exactly the length of their plaintext.
 */
static napi_value open_pieces(napi_env env, napi_callback_info info) {
  napi_value arguments[7], result;
  size_t count = 7, left, room;
  ciphers *own;
  const uint8_t *key, *h;
  uint8_t ad[AD];
  uint32_t plain_length, piece;
  napi_get_cb_info(env, info, &count, arguments, NULL, (void **)&own);
  if (count != 7 || !secrets(env, arguments, &key, ad, &h) || napi_get_value_uint32(env, arguments[3], &plain_length) != napi_ok
    || napi_get_value_uint32(env, arguments[4], &piece) != napi_ok) return fail(env, "openPieces: invalid arguments");
  const uint8_t *sealed = bytes(env, arguments[5], &left);
  uint8_t *out = bytes(env, arguments[6], &room);
  if (left != room + (room + PIECE - 1) / PIECE * TAG) return fail(env, "openPieces: the input and output lengths do not match");
  napi_get_boolean(env, open_run(own->opening, key, ad, h, plain_length, piece, sealed, left, out), &result);
  return result;
}

enum { EPOCH_ID = 8 };

struct opener { cipher *cipher; size_t keys_length; uint8_t ad[AD], keys[]; };

opener *opener_new(const uint8_t *key, size_t key_length, const uint8_t *ad, size_t ad_length) {
  if (evp.new == NULL || key_length % (EPOCH_ID + KEY) != KEY || ad_length != AD) return NULL;
  opener *o = calloc(1, sizeof *o + key_length);
  if (o == NULL) return NULL;
  o->keys_length = key_length;
  o->cipher = evp.new();
  if (o->cipher == NULL || evp.init(o->cipher, evp.chacha(), NULL, NULL, NULL, 0) != 1) {
    opener_free(o);
    return NULL;
  }
  memcpy(o->keys, key, key_length);
  memcpy(o->ad, ad, AD);
  return o;
}

bool opener_open(opener *o, const uint8_t *h, uint32_t plain_length, uint32_t piece, const uint8_t *sealed, size_t length, uint8_t *out) {
  uint8_t ad[AD];
  memcpy(ad, o->ad, AD);
  const uint8_t *key = o->keys;
  for (size_t at = KEY; at < o->keys_length; at += EPOCH_ID + KEY)
    if (memcmp(o->keys + at, h + HASH - EPOCH_ID, EPOCH_ID) == 0) key = o->keys + at + EPOCH_ID;
  return open_run(o->cipher, key, ad, h, plain_length, piece, sealed, length, out);
}

opener *opener_copy(const opener *o) { return opener_new(o->keys, o->keys_length, o->ad, AD); }

void opener_free(opener *o) {
  if (o->cipher != NULL) evp.free(o->cipher);
  memset(o, 0, sizeof *o + o->keys_length);
  __asm__ volatile("" : : "r"(o) : "memory");
  free(o);
}

static void free_ciphers(void *data) {
  ciphers *own = data;
  if (own->sealing != NULL) evp.free(own->sealing);
  if (own->opening != NULL) evp.free(own->opening);
  free(own);
}

void seal_init(napi_env env, napi_value exports) {
  if (!find_openssl()) return;
  ciphers *own = calloc(1, sizeof *own);
  if (own == NULL) return;
  own->sealing = evp.new();
  own->opening = evp.new();
  if (own->sealing == NULL || own->opening == NULL || evp.init(own->sealing, evp.chacha(), NULL, NULL, NULL, 1) != 1
    || evp.init(own->opening, evp.chacha(), NULL, NULL, NULL, 0) != 1) {
    free_ciphers(own);
    return;
  }
  napi_add_env_cleanup_hook(env, free_ciphers, own);
  const struct { const char *name; napi_callback function; } functions[] = { { "sealPieces", seal_pieces }, { "openPieces", open_pieces } };
  for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
    napi_value function;
    napi_create_function(env, functions[i].name, NAPI_AUTO_LENGTH, functions[i].function, own, &function);
    napi_set_named_property(env, exports, functions[i].name, function);
  }
}
