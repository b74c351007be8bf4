/* A FUSE session on the event loop. */
#pragma once

#include "values.h"

void session_init(napi_env env, napi_value exports);
