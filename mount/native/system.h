/* System calls for which node has no binding. */
#pragma once

#include "values.h"

void system_init(napi_env env, napi_value exports);
