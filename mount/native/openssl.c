#include "openssl.h"

#include <dlfcn.h>
#include <string.h>

struct openssl evp;

bool find_openssl(void) {
  const struct { const char *name; void *place; } functions[] = {
    { "EVP_CIPHER_CTX_new", &evp.new }, { "EVP_CIPHER_CTX_free", &evp.free }, { "EVP_chacha20_poly1305", &evp.chacha },
    { "EVP_get_cipherbyname", &evp.by_name }, { "EVP_CipherInit_ex", &evp.init }, { "EVP_CIPHER_CTX_ctrl", &evp.control },
    { "EVP_CipherUpdate", &evp.update }, { "EVP_CipherFinal_ex", &evp.final },
  };
  for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
    void *found = dlsym(RTLD_DEFAULT, functions[i].name);
    if (found == NULL) {
      memset(&evp, 0, sizeof evp);
      return false;
    }
    memcpy(functions[i].place, &found, sizeof found);
  }
  return true;
}
