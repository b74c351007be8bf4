/* Seals the records of the intent ring into a shared mapping of its file. */
#pragma once

#include "values.h"

void ring_init(napi_env env, napi_value exports);
