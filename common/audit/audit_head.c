#include "common/audit/audit_head.h"

#include "common/backup/signature.h"
#include "common/hex.h"
#include "common/json_buffer.h"
#include "common/store/digest.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { SIGNATURE_BYTES_MAX = 128, SIGNED_BYTES_MAX = 256 };

static struct status signed_digest(const struct audit_head *h, struct digest *out)
{
    char head[DIGEST_STRING_BYTES], text[SIGNED_BYTES_MAX];
    hex_format(bytes_of(h->head.v, DIGEST_BYTES), head);
    int size = snprintf(
        text, sizeof text, "skep audit %s 1\n%s\n%" PRIu64 "\n%" PRIu64 "\n%s\n%" PRIu64 "\n",
        h->of_export ? "export" : "head", h->cluster.text, h->first, h->number, head, h->time_ms);
    const struct bytes all = bytes_of(text, (size_t)size);
    return digest_of(&all, 1, out);
}

static struct status text_put(const struct audit_head *h, const char *cert_pem,
                              struct bytes signature, struct buffer *out, struct errmsg *msg)
{
    char head[DIGEST_STRING_BYTES], digits[2 * SIGNATURE_BYTES_MAX + 1];
    if (signature.size > SIGNATURE_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "the scheduler's key is not a P-256 key");
    }
    hex_format(bytes_of(h->head.v, DIGEST_BYTES), head);
    hex_format(signature, digits);
    json_t *all = json_pack("{s:s,s:I,s:I,s:s,s:I,s:b,s:s,s:o}", "cluster", h->cluster.text,
                            "first", (json_int_t)h->first, "number", (json_int_t)h->number, "head",
                            head, "time_ms", (json_int_t)h->time_ms, "export", (int)h->of_export,
                            "signature", digits, "certificate", json_text(cert_pem));
    struct status s = buffer_append_json(out, all, JSON_COMPACT);
    json_decref(all);
    return s;
}

struct status audit_head_sign(const struct audit_head *h, const char *cert_pem, const char *key_pem,
                              struct buffer *out, struct errmsg *msg)
{
    struct digest digest;
    struct buffer signature = {};
    TRY(signed_digest(h, &digest));
    struct status s = backup_sign(key_pem, &digest, &signature, msg);
    if (status_is_ok(s)) {
        s = text_put(h, cert_pem, bytes_of(signature.data, signature.size), out, msg);
    }
    buffer_close(&signature);
    return s;
}

static struct status check(json_t *all, const char *ca_pem, struct audit_head *out,
                           struct errmsg *msg)
{
    const char *cluster = "", *head = "", *digits = "", *cert_pem = "";
    json_int_t first = 0, number = 0, time_ms = 0;
    int of_export = 0;
    struct audit_head h = {.first = 0};
    uint8_t signature[SIGNATURE_BYTES_MAX];
    if (all == nullptr ||
        json_unpack(all, "{s:s,s:I,s:I,s:s,s:I,s?b,s:s,s:s!}", "cluster", &cluster, "first", &first,
                    "number", &number, "head", &head, "time_ms", &time_ms, "export", &of_export,
                    "signature", &digits, "certificate", &cert_pem) != 0 ||
        first < 1 || number < first || time_ms < 0 ||
        !status_is_ok(name_parse("cluster", cluster, strlen(cluster), &h.cluster, nullptr)) ||
        strlen(head) != 2 * sizeof h.head.v || !hex_parse(head, h.head.v, DIGEST_BYTES, nullptr) ||
        strlen(digits) % 2 != 0 || strlen(digits) > 2 * sizeof signature ||
        !hex_parse(digits, signature, strlen(digits) / 2, nullptr)) {
        return status_fail(msg, STATUS_CORRUPT, "it is not a signed head of an audit log");
    }
    h.first = (uint64_t)first;
    h.number = (uint64_t)number;
    h.time_ms = (uint64_t)time_ms;
    h.of_export = of_export != 0;
    struct digest digest;
    TRY(signed_digest(&h, &digest));
    struct status s =
        backup_signature_check(ca_pem, cert_pem, cluster, time_ms / 1000, &digest,
                               bytes_of(signature, strlen(digits) / 2), h.signer.text, msg);
    if (s.code == STATUS_DENIED) {
        return status_fail(msg, STATUS_CORRUPT,
                           "it was changed, or no scheduler of cluster %s under the given CA has "
                           "signed it",
                           cluster);
    }
    TRY(s);
    *out = h;
    return status_ok();
}

struct status audit_head_check(struct bytes text, const char *ca_pem, struct audit_head *out,
                               struct errmsg *msg)
{
    json_t *all =
        text.size == 0 || text.size > AUDIT_HEAD_BYTES_MAX
            ? nullptr
            : json_loadb((const char *)text.data, text.size, JSON_REJECT_DUPLICATES, nullptr);
    struct status s = check(all, ca_pem, out, msg);
    json_decref(all);
    return s;
}
