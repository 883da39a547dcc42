/* What a deploy says about a function's image.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_IMAGE_NOTES_H
#define CLI_DEPLOY_IMAGE_NOTES_H

#include "cli/deploy/deployment.h"

/* Prints to standard error which digest a tag is pinned to, and where the image will not run as its
 * author may expect. */
void image_notes_print(const struct deployment *d);

#endif
