/* What lets a mount outlive its daemon: descriptors that wait in a socket, shared memory, and clones of /dev/fuse. */
#pragma once

#include "values.h"

void keep_init(napi_env env, napi_value exports);
