/* The limits and the meaning of struct image_run, which says how an image expects to be run.
 *
 * Thread: any; no state. */
#ifndef PROTO_IMAGE_RUN_H
#define PROTO_IMAGE_RUN_H

#include "common/status.h"
#include "proto/message.h"

enum {
    IMAGE_ENV_MANY_MAX = 192, /* replaces IMAGE_ENV_MAX since cluster version 20 */
    IMAGE_ID_MAX = 65535,
    IMAGE_ID_NOBODY = 65534,
    IMAGE_RUN_LIST_MAX = 64, /* of groups, of ports and of volumes */
    IMAGE_RUN_TEXT_BYTES_MAX = 255,
    IMAGE_SIGNAL_MAX = 64,
    IMAGE_PORT_USUAL = 8080, /* the default of $PORT */
};

/* An instance has no user or group above IMAGE_ID_MAX. Files and USER are narrowed alike, so such a
 * user still owns its files. */
static inline uint16_t image_id_narrow(uint64_t id)
{
    return id <= IMAGE_ID_MAX ? (uint16_t)id : IMAGE_ID_NOBODY;
}

/* Checks a list, which may have one entry. INVALID names the field. */
struct status image_run_check(const struct image_run *run, size_t count, struct errmsg *msg);
/* Whether both have the same effect on an instance. */
bool image_run_equals(const struct image_run *a, const struct image_run *b);
size_t image_run_text_bytes(const struct image_run *run);

/* The exposed port at that index; 0: it is not a TCP port. */
uint16_t image_run_tcp_port(const struct image_run *run, size_t index);
/* The port on which the image serves HTTP: its only TCP port, or among several 8080, and then 80.
 * Otherwise 0. */
uint16_t image_run_http_port(const struct image_run *run);

#endif
