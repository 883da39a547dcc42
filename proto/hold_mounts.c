#include "proto/hold_mounts.h"

#include "common/runner/step_sandbox.h"

#include <limits.h>
#include <string.h>

static bool is_name(const char *text, const char *forbidden)
{
    return text[0] != '\0' && text[0] != '.' && strlen(text) <= NAME_MAX &&
           strpbrk(text, forbidden) == nullptr;
}

/* Returns what is wrong with the mount, or NULL. */
static const char *mistake_in(const struct hold_mount *m, const char *source, const char *target)
{
    if (m->kind >= HOLD_MOUNT_KINDS) {
        return "its type is unknown";
    }
    if (strlen(source) > HOLD_MOUNT_PATH_BYTES_MAX || strlen(target) > HOLD_MOUNT_PATH_BYTES_MAX) {
        return "a path is too long";
    }
    if (m->mode > 07777 || m->uid > UINT16_MAX || m->gid > UINT16_MAX) {
        return "mode must be at most 7777, and uid and gid at most 65535";
    }
    if (m->kind != HOLD_MOUNT_IMAGE && m->image != nullptr && m->image[0] != '\0') {
        return "only a bind mount has an image";
    }
    if ((m->kind == HOLD_MOUNT_CACHE || m->kind == HOLD_MOUNT_SECRET) && !is_name(source, "/")) {
        return "its source is not a name";
    }
    if (m->kind == HOLD_MOUNT_ETC || (m->kind == HOLD_MOUNT_SECRET && is_name(target, "/="))) {
        return nullptr;
    }
    if (target[0] != '/') {
        return "its target is not an absolute path";
    }
    return target[1] == '\0' || step_path_is_reserved(target + 1) ? STEP_RESERVED_TEXT : nullptr;
}

struct status hold_mounts_check(const struct hold_mount *mounts, size_t count, struct errmsg *msg)
{
    if (count > HOLD_MOUNTS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "a step has more than %d mounts", HOLD_MOUNTS_MAX);
    }
    for (size_t i = 0; i < count; i++) {
        const struct hold_mount *m = &mounts[i];
        const char *target = m->target != nullptr ? m->target : "";
        const char *mistake = mistake_in(m, m->source != nullptr ? m->source : "", target);
        if (mistake != nullptr) {
            return status_fail(msg, STATUS_INVALID, "mount %.128s: %s", target, mistake);
        }
    }
    return status_ok();
}
