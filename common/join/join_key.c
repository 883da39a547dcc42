/* The file has a line with the token's id and the machine id, the request, and the key. With the
 * machine id, copies of a disk image do not share a key that was left in it. */
#include "common/join/join_key.h"

#include "common/cleanup.h"
#include "common/mem.h"
#include "common/pki/pki.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { MACHINE_ID_DIGITS = 32, HEAD_BYTES = SERIAL_STRING_BYTES + MACHINE_ID_DIGITS + 2 };

static const char request_end[] = "-----END CERTIFICATE REQUEST-----\n";

static void head_format(const char *token_id, char out[HEAD_BYTES])
{
    char machine[MACHINE_ID_DIGITS + 1] = "";
    AUTO_CLOSE int fd = open("/etc/machine-id", O_RDONLY | O_CLOEXEC);
    if (fd < 0 || read(fd, machine, MACHINE_ID_DIGITS) != MACHINE_ID_DIGITS) {
        machine[0] = '\0';
    }
    (void)snprintf(out, HEAD_BYTES, "%s %s\n", token_id, machine);
}

static bool stored_take(const char *path, const char *head, char **csr_pem, char **key_pem)
{
    char *text = nullptr;
    if (!status_is_ok(pki_read(path, true, &text, nullptr))) {
        return false;
    }
    char *end = strncmp(text, head, strlen(head)) == 0 ? strstr(text, request_end) : nullptr;
    if (end != nullptr) {
        end += strlen(request_end);
        *key_pem = mem_must(mem_strdup(end));
        mem_wipe(end, strlen(end));
        *csr_pem = mem_must(mem_strdup(text + strlen(head)));
    }
    pki_key_free(text);
    return end != nullptr;
}

struct status join_key_get(const char *path, const char *token_id, char **csr_pem, char **key_pem,
                           struct errmsg *msg)
{
    if (path == nullptr) {
        return pki_request_create(csr_pem, key_pem, msg);
    }
    char head[HEAD_BYTES];
    head_format(token_id, head);
    if (stored_take(path, head, csr_pem, key_pem)) {
        return status_ok();
    }
    char *csr = nullptr, *key = nullptr, text[PKI_PEM_BYTES_MAX];
    TRY(pki_request_create(&csr, &key, msg));
    (void)snprintf(text, sizeof text, "%s%s%s", head, csr, key);
    const struct status s = pki_write(path, true, text, msg);
    mem_wipe(text, sizeof text);
    if (!status_is_ok(s)) {
        mem_free(csr);
        pki_key_free(key);
        return s;
    }
    *csr_pem = csr;
    *key_pem = key;
    return status_ok();
}
