#pragma once

#include "values.h"

/* Adds replayOn to the exports. */
void replay_init(napi_env env, napi_value exports);
