/* What editors and shells add to a secret's value unnoticed. The value is stored as it is, because
 * any of these bytes may belong to it.
 *
 * Thread: any. */
#ifndef CLI_COMMON_SECRET_TEXT_H
#define CLI_COMMON_SECRET_TEXT_H

#include "common/buffer.h"

#include <stdio.h>

/* Prints a line for each such addition, and no part of the value. */
void secret_text_warn(FILE *to, struct bytes value);

#endif
