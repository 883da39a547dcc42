#include "common/join/join_data.h"

#include "common/cleanup.h"
#include "common/folders.h"
#include "common/mem.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <time.h>
#include <unistd.h>

struct data_path {
    char text[PATH_MAX + 32];
};

static struct data_path path_in(const char *data, const char *file)
{
    struct data_path p;
    (void)snprintf(p.text, sizeof p.text, "%s/%s", data, file);
    return p;
}

struct status join_data_finish(const char *data, const struct pki_token *token, struct errmsg *msg)
{
    AUTO_UNPIN struct folders_pin pki;
    TRY(folders_pin(&pki, path_in(data, "pki").text, msg));
    TRY(pki_write(path_in(pki.path, "token").text, false, token->id, msg));
    TRY(folders_give_to_owner(data, "pki", msg));
    return folders_give_to_owner(data, "keys", msg);
}

bool join_data_has_token(const char *data, const struct pki_token *token)
{
    char *id = nullptr;
    bool same = status_is_ok(pki_read(path_in(data, "pki/token").text, false, &id, nullptr)) &&
                strcmp(id, token->id) == 0;
    mem_free(id);
    return same;
}

struct status join_data_forget_token(const char *data, struct errmsg *msg)
{
    AUTO_UNPIN struct folders_pin pki;
    TRY(folders_pin(&pki, path_in(data, "pki").text, msg));
    (void)unlink(path_in(pki.path, "token").text);
    return status_ok();
}

bool join_data_repeats(const char *data, const char *config, const struct pki_token *token,
                       const char *name)
{
    const struct data_path cert = path_in(data, "pki/cert.pem"), key = path_in(data, "pki/key.pem");
    struct pki_pair pair = {.cert_path = cert.text, .key_path = key.text};
    struct identity who;
    bool repeats =
        join_data_has_token(data, token) && access(config, F_OK) == 0 &&
        status_is_ok(pki_pair_read(&pair, token->ca_pem, (int64_t)time(nullptr), nullptr)) &&
        status_is_ok(pki_identity_of(pair.cert_pem, &who, nullptr)) &&
        (name == nullptr || strcmp(who.name.text, name) == 0);
    pki_pair_close(&pair);
    if (repeats) {
        (void)printf("joined already: %s %s of %s; configuration in %s\n", role_name(who.role),
                     who.name.text, who.cluster.text, config);
    }
    return repeats;
}

bool join_same_ca(const char *a_pem, const char *b_pem)
{
    return a_pem[0] != '\0' && b_pem[0] != '\0' &&
           (strstr(a_pem, b_pem) != nullptr || strstr(b_pem, a_pem) != nullptr);
}

struct status join_data_check_agent(const char *data, const char *config_ca,
                                    const struct pki_token *token, bool *running,
                                    struct errmsg *msg)
{
    AUTO_CLOSE int lock = open(path_in(data, "agent.lock").text, O_RDONLY | O_CLOEXEC);
    *running = lock >= 0 && flock(lock, LOCK_SH | LOCK_NB) != 0;
    if (!*running) {
        return status_ok();
    }
    char *ca = nullptr;
    const struct data_path joined = path_in(data, "pki/ca.pem");
    const char *path = access(joined.text, F_OK) == 0 ? joined.text : config_ca;
    bool same =
        status_is_ok(pki_read(path, false, &ca, nullptr)) && join_same_ca(ca, token->ca_pem);
    mem_free(ca);
    return same ? status_ok()
                : status_fail(msg, STATUS_CONFLICT,
                              "%s belongs to a running agent that does not trust this token's CA: "
                              "stop that agent first, or choose another --data",
                              data);
}
