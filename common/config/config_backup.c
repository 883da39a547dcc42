/* The values of a backup schedule, from scheduler.yaml or from skep backup schedule. */
#include "common/config/config.h"
#include "common/mem.h"
#include "common/units.h"

#include <string.h>

enum { BUCKET_BYTES_MIN = 3, BUCKET_BYTES_MAX = 63, PREFIX_BYTES_MAX = 512, REGION_BYTES_MAX = 63 };

static const char lower_digits[] = "abcdefghijklmnopqrstuvwxyz0123456789.-";
/* Those that stand for themselves in an address and in what is signed of it. */
static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/";

static struct status refuse(const char *text, const char *why, struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID, "\"%s\" %s", quoted, why);
}

static struct status bucket_check(const char *text, struct errmsg *msg)
{
    const char *bucket = text + strlen(CONFIG_BACKUP_S3);
    size_t size = strspn(bucket, lower_digits);
    const char *prefix = bucket + size;
    if (size < BUCKET_BYTES_MIN || size > BUCKET_BYTES_MAX ||
        (prefix[0] != '\0' && prefix[0] != '/')) {
        return refuse(text, "has an invalid bucket name: use 3 to 63 of a-z, 0-9, dot and hyphen",
                      msg);
    }
    prefix += prefix[0] == '/' ? 1 : 0;
    if (prefix[strspn(prefix, plain)] != '\0' || strlen(prefix) > PREFIX_BYTES_MAX ||
        prefix[0] == '/' || strstr(prefix, "//") != nullptr || strstr(prefix, "..") != nullptr) {
        return refuse(text, "has a prefix with characters other than a-z, A-Z, 0-9, ._-/", msg);
    }
    return status_ok();
}

struct status backup_to_check(const char *text, struct errmsg *msg)
{
    if (strncmp(text, CONFIG_BACKUP_FOLDER, strlen(CONFIG_BACKUP_FOLDER)) == 0) {
        return path_check(text + strlen(CONFIG_BACKUP_FOLDER), msg);
    }
    if (strncmp(text, CONFIG_BACKUP_S3, strlen(CONFIG_BACKUP_S3)) == 0) {
        return bucket_check(text, msg);
    }
    return refuse(text, "is neither file:/PATH nor s3://BUCKET/PREFIX", msg);
}

struct status backup_endpoint_check(const char *text, struct errmsg *msg)
{
    const char *host = nullptr;
    if (strncmp(text, "https://", 8) == 0) {
        host = text + 8;
    } else if (strncmp(text, "http://", 7) == 0) {
        host = text + 7;
    }
    if (host == nullptr || host[0] == '\0' || host[0] == '/' || host[0] == ':' ||
        strlen(host) > CONFIG_ADDRESS_BYTES_MAX) {
        return refuse(text, "is not of the form https://HOST[:PORT]", msg);
    }
    for (const char *at = host; *at != '\0'; at++) {
        bool last_slash = *at == '/' && at[1] == '\0';
        if ((strchr(plain, *at) == nullptr && strchr(":[]", *at) == nullptr) ||
            (*at == '/' && !last_slash)) {
            return refuse(text, "is not of the form https://HOST[:PORT]", msg);
        }
    }
    return status_ok();
}

struct status backup_region_check(const char *text, struct errmsg *msg)
{
    size_t size = strlen(text);
    return size > 0 && size <= REGION_BYTES_MAX && strspn(text, lower_digits) == size
               ? status_ok()
               : refuse(text, "is not a region, such as eu-central-1", msg);
}

bool config_backup_is_folder(const struct config_backup *b)
{
    return b->to != nullptr &&
           strncmp(b->to, CONFIG_BACKUP_FOLDER, strlen(CONFIG_BACKUP_FOLDER)) == 0;
}

static struct status bucket_options_check(const struct config_backup *b, struct errmsg *msg)
{
    if ((b->credentials != nullptr || b->credentials_text != nullptr) == b->instance_role) {
        return status_fail(msg, STATUS_INVALID,
                           "a bucket needs --credentials FILE or --instance-role%s",
                           b->instance_role ? ", not both" : "");
    }
    if (b->endpoint != nullptr) {
        TRY(status_prefix(msg, backup_endpoint_check(b->endpoint, msg), "endpoint"));
    }
    if (b->endpoint_ca_text != nullptr &&
        strstr(b->endpoint_ca_text, "-----BEGIN CERTIFICATE-----") == nullptr) {
        return status_fail(msg, STATUS_INVALID, "--endpoint-ca is not a PEM certificate");
    }
    return status_prefix(msg, backup_region_check(b->region == nullptr ? "" : b->region, msg),
                         "region");
}

struct status config_backup_check(const struct config_backup *b, struct errmsg *msg)
{
    TRY(status_prefix(msg, backup_to_check(b->to == nullptr ? "" : b->to, msg), "target"));
    if (b->every_ms < CONFIG_BACKUP_EVERY_MS_MIN || b->every_ms > CONFIG_BACKUP_EVERY_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "every: the interval must be from 1s to 8784h");
    }
    if (b->keep < 1 || b->keep > CONFIG_BACKUP_KEEP_MAX) {
        return status_fail(msg, STATUS_INVALID, "keep: the number must be from 1 to %d",
                           CONFIG_BACKUP_KEEP_MAX);
    }
    if (!config_backup_is_folder(b)) {
        return bucket_options_check(b, msg);
    }
    if (b->endpoint != nullptr || b->endpoint_ca != nullptr || b->endpoint_ca_text != nullptr ||
        b->region != nullptr || b->credentials != nullptr || b->credentials_text != nullptr ||
        b->instance_role) {
        return status_fail(msg, STATUS_INVALID,
                           "--endpoint, --endpoint-ca, --region, --instance-role and --credentials "
                           "apply only to a bucket");
    }
    return status_ok();
}

void config_backup_close(struct config_backup *b)
{
    if (b->credentials_text != nullptr) {
        mem_wipe(b->credentials_text, strlen(b->credentials_text));
    }
    mem_free(b->to);
    mem_free(b->endpoint);
    mem_free(b->endpoint_ca);
    mem_free(b->region);
    mem_free(b->credentials);
    mem_free(b->endpoint_ca_text);
    mem_free(b->credentials_text);
    *b = (struct config_backup){.to = nullptr};
}
