/* The functions of node's bundled OpenSSL. They are looked up at run time, because not every build of node exports them. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* EVP_CTRL_AEAD_GET_TAG and EVP_CTRL_AEAD_SET_TAG of openssl/evp.h */
enum { GET_TAG = 0x10, SET_TAG = 0x11 };

typedef struct evp_cipher_ctx_st cipher;
extern struct openssl {
  cipher *(*new)(void);
  void (*free)(cipher *);
  const void *(*chacha)(void);
  const void *(*by_name)(const char *name);
  int (*init)(cipher *, const void *type, void *engine, const uint8_t *key, const uint8_t *nonce, int encrypt);
  int (*control)(cipher *, int type, int length, void *bytes);
  int (*update)(cipher *, uint8_t *out, int *length, const uint8_t *in, int in_length);
  int (*final)(cipher *, uint8_t *out, int *length);
} evp;

/* Fills `evp`. If a function is missing, returns false and leaves all of them NULL. */
bool find_openssl(void);
