/* Conversions between C and JavaScript values. */
#pragma once

#define NAPI_VERSION 8
#include <node_api.h>

static inline napi_value number(napi_env env, double value) {
  napi_value result;
  napi_create_double(env, value, &result);
  return result;
}

/* Throws an Error and returns NULL. */
static inline napi_value fail(napi_env env, const char *message) {
  napi_throw_error(env, NULL, message);
  return NULL;
}

/* Returns the memory of a typed array. For any other value, `length` is set to 0. */
static inline uint8_t *bytes(napi_env env, napi_value value, size_t *length) {
  void *data = NULL;
  *length = 0;
  napi_get_typedarray_info(env, value, NULL, length, &data, NULL, NULL);
  return data;
}
