/* Encrypts and decrypts the pieces of a chunk. */
#pragma once

#include "values.h"

#include <stdbool.h>

/* Bytes of a full piece, of its authentication tag, and of both. */
enum { PIECE = 4096, TAG = 16, SEALED = PIECE + TAG };

void seal_init(napi_env env, napi_value exports);

/* Decrypts pieces with the keys of a drive. */
typedef struct opener opener;
/* `key` is that of the first epoch, followed by the id and the key of each later one. Returns NULL if node does not export its OpenSSL. */
opener *opener_new(const uint8_t *key, size_t key_length, const uint8_t *ad, size_t ad_length);
/* Decrypts consecutive pieces, from number `piece`, of the chunk with content hash `h`. True if all are authentic. */
bool opener_open(opener *o, const uint8_t *h, uint32_t plain_length, uint32_t piece, const uint8_t *sealed,
  size_t length, uint8_t *out);
opener *opener_copy(const opener *o);
void opener_free(opener *o);
