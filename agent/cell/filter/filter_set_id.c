/* The second filter of a sandbox that can write to an operator's directory. Its files there belong
 * to a user of the host, and other mounts of that filesystem need not be nosuid. So it sets no
 * set-user-ID or set-group-ID bit, and no extended attribute (file capabilities).
 *
 * A cell's sentry decides about chmod, and allows the bits elsewhere (sentry/set_id.c). It
 * never sets an attribute (sentry/file_capability.c). Under gVisor the filter binds runsc, which
 * makes these calls for the function. */
#include "agent/cell/filter/filter_rules.h"
#include "agent/cell/filter/filter_table.h"

#include <errno.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <sys/stat.h>

/* mkdir is missing because the kernel ignores both bits in its mode. */
static const struct {
    const char *name;
    unsigned mode; /* the argument's index */
    bool opens;    /* the mode counts only if the flags before it create a file */
} calls[] = {
    {"mknod", 1, false}, {"mknodat", 2, false}, {"creat", 1, false},
    {"open", 2, true},   {"openat", 3, true},
};

static struct scmp_arg_cmp has(unsigned argument, scmp_datum_t bits)
{
    return SCMP_CMP(argument, SCMP_CMP_MASKED_EQ, bits, bits);
}

static struct status bit_rules(struct filter_rules *r, mode_t bit)
{
    const uint32_t refuse = SCMP_ACT_ERRNO(EPERM);
    TRY(filter_rule_if(r, SCMP_ACT_NOTIFY, "chmod", has(1, bit)));
    TRY(filter_rule_if(r, SCMP_ACT_NOTIFY, "fchmod", has(1, bit)));
    TRY(filter_rule_if(r, SCMP_ACT_NOTIFY, "fchmodat", has(2, bit)));
    for (size_t i = 0; i < countof(calls); i++) {
        const unsigned mode = calls[i].mode;
        if (calls[i].opens) {
            const struct scmp_arg_cmp named[] = {has(mode - 1, O_CREAT), has(mode, bit)};
            const struct scmp_arg_cmp unnamed[] = {has(mode - 1, O_TMPFILE), has(mode, bit)};
            TRY(filter_rule(r, refuse, calls[i].name, 2, named));
            TRY(filter_rule(r, refuse, calls[i].name, 2, unnamed));
        } else {
            TRY(filter_rule_if(r, refuse, calls[i].name, has(mode, bit)));
        }
    }
    return status_ok();
}

static struct status set_id_rules(struct filter_rules *r)
{
    static const char *const attributes[] = {"setxattr", "lsetxattr", "fsetxattr"};
    TRY(bit_rules(r, S_ISUID));
    TRY(bit_rules(r, S_ISGID));
    for (size_t i = 0; i < countof(attributes); i++) {
        TRY(filter_rule(r, SCMP_ACT_NOTIFY, attributes[i], 0, nullptr));
    }
    /* Programs fall back to the calls above. The mode of openat2 is behind a pointer. */
    TRY(filter_rule(r, SCMP_ACT_ERRNO(ENOSYS), "fchmodat2", 0, nullptr));
    TRY(filter_rule(r, SCMP_ACT_ERRNO(ENOSYS), "setxattrat", 0, nullptr));
    return filter_rule(r, SCMP_ACT_ERRNO(ENOSYS), "openat2", 0, nullptr);
}

struct status filter_export_set_id(int fd, struct errmsg *msg)
{
    struct filter_rules r;
    struct status s = filter_rules_open(&r, SCMP_ACT_ALLOW, msg);
    if (status_is_ok(s)) {
        s = set_id_rules(&r);
    }
    if (status_is_ok(s)) {
        s = filter_rules_export(&r, fd);
    }
    filter_rules_close(&r);
    return s;
}
