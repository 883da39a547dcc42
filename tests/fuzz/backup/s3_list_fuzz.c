/* A bucket's listings and lifecycle rules, a credentials file, and an instance role's keys. */
#include "scheduler/backup/instance_role.h"
#include "scheduler/backup/s3_versions.h"

#include <stddef.h>
#include <stdint.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct name cluster = {"prod"};

static struct status name_visit(void *data, const char *name, uint64_t)
{
    struct target_entry entry;
    struct backup_object object;
    (void)backup_object_parse(name, &object);
    return target_name_parse(&cluster, name, strlen(name), &entry) ? target_list_add(data, &entry)
                                                                   : status_ok();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct target_list list = {.count = 0};
    char token[S3_TOKEN_BYTES_MAX], text[64];
    struct s3_credentials credentials;
    struct status s = s3_list_parse(bytes_of(data, size), "skep/",
                                    (struct target_visitor){&list, name_visit}, token, nullptr);
    target_list_close(&list);
    s3_element(bytes_of(data, size), "Code", text, sizeof text);
    s = s3_credentials_parse("f", (const char *)data, size, &credentials, nullptr);
    uint64_t expires_ms;
    s = instance_role_parse(bytes_of(data, size), &credentials, &expires_ms, nullptr);
    struct s3_versions versions = {.cluster = &cluster,
                                   .rule_days =
                                       s3_versions_rule_days(bytes_of(data, size), "skep/prod-")};
    s = s3_versions_parse(&versions, bytes_of(data, size), "skep/", nullptr);
    (void)s;
    struct bytes page = bytes_of(data, size);
    (void)s3_versions_next(&page, "Version", "skep/a", token);
    (void)s3_versions_expiry_ms(bytes_of(data, size), "skep/prod.objects/");
    return 0;
}
