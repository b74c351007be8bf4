/* Sends the content of files to a socket, on threads of its own. */
#pragma once

#include "values.h"

void send_init(napi_env env, napi_value exports);
