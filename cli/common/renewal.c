#include "cli/common/renewal.h"

#include "common/cleanup.h"
#include "common/mem.h"
#include "common/pki/pki.h"
#include "scheduler/state/user_certificates.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { BEHIND_MS = 5000, SHOW_MS = 1000, HOUR_S = 3600, DAY_S = 24 * HOUR_S, WEEK_S = 7 * DAY_S };

/* Two that write at once would leave a key without its certificate. The folder stays, the files are
 * replaced. */
static int lock_folder(const struct context *k, bool wait)
{
    char folder[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(folder, sizeof folder, "%s", k->key);
    char *slash = strrchr(folder, '/');
    if (slash != nullptr) {
        slash[slash == folder ? 1 : 0] = '\0';
    }
    int fd = open(slash == nullptr ? "." : folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0 && flock(fd, LOCK_EX | (wait ? 0 : LOCK_NB)) != 0) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

/* A certificate that is not valid yet must not replace one that works. */
static struct status start_check(const char *cert, struct errmsg *msg)
{
    struct identity fresh;
    TRY(pki_identity_of(cert, &fresh, msg));
    if (fresh.not_before_s > (int64_t)time(nullptr)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "the scheduler's clock is ahead of this machine's, so you keep your "
                           "current certificate; correct the wrong clock");
    }
    return status_ok();
}

static struct status ask(struct client *c, const struct context *k, uint32_t timeout_ms,
                         const struct pki_pair *request, struct errmsg *msg)
{
    struct arena a = {};
    struct message answer;
    const struct message m = {.type = MESSAGE_RENEW, .renew = {.csr = request->cert_pem}};
    struct status s = client_ask(c, &m, timeout_ms, &a, &answer, msg);
    const char *text = "", *leader;
    if (status_is_ok(s)) {
        s = client_answer_status(&answer, &text, &leader);
        s = status_is_ok(s) && answer.type != MESSAGE_JOIN_REPLY ? status_of(STATUS_INTERNAL) : s;
        if (!status_is_ok(s)) {
            status_ignore(
                status_fail(msg, s.code, "%s", text[0] != '\0' ? text : status_text(s.code)));
        }
    }
    s = status_is_ok(s) ? start_check(answer.join_reply.cert, msg) : s;
    if (status_is_ok(s)) {
        const struct pki_pair pair = {.cert_path = k->cert,
                                      .key_path = k->key,
                                      .cert_pem = (char *)(uintptr_t)answer.join_reply.cert,
                                      .key_pem = request->key_pem};
        s = pki_pair_write(&pair, msg);
    }
    arena_close(&a);
    return s;
}

static struct status ask_those_of(const struct context *k, uint32_t timeout_ms,
                                  const struct pki_pair *request, struct errmsg *msg)
{
    struct client *c = nullptr;
    TRY(client_open(&c, k, msg));
    struct status s = ask(c, k, timeout_ms, request, msg);
    client_close(c);
    return s;
}

/* The leader warns of an expiry by the newest certificate that it has seen. */
static void leader_show(const struct context *k)
{
    struct client *c = nullptr;
    struct errmsg ignored;
    if (status_is_ok(client_open(&c, k, &ignored))) {
        status_ignore(client_leader_find(c, SHOW_MS, &ignored));
        client_close(c);
    }
}

static struct status renew(const struct context *k, uint32_t timeout_ms, struct errmsg *msg)
{
    struct pki_pair request = {.cert_pem = nullptr}; /* its request in the certificate's place */
    TRY(pki_request_create(&request.cert_pem, &request.key_pem, msg));
    struct status s = ask_those_of(k, timeout_ms, &request, msg);
    /* Whoever answered holds no key of the authority: another may. */
    for (uint32_t i = 0; s.code == STATUS_UNSUPPORTED && i < k->schedulers_count; i++) {
        struct context one = *k;
        one.schedulers = &k->schedulers[i];
        one.schedulers_count = 1;
        s = ask_those_of(&one, timeout_ms, &request, msg);
    }
    pki_pair_close(&request);
    if (status_is_ok(s)) {
        leader_show(k);
    }
    return s;
}

struct status renewal_run(const struct context *k, struct errmsg *msg)
{
    int lock = lock_folder(k, true); /* Without one, writing says what is wrong with the folder. */
    struct status s = renew(k, CLIENT_REQUEST_MS, msg);
    if (lock >= 0) {
        (void)close(lock);
    }
    return s;
}

/* ---- Behind a command ---- */

/* Not while the one that is there lasts longer than a new one would, nor for files of somebody
 * else, who could not read what we write. */
static bool is_due(const struct context *k, int64_t *end_s)
{
    struct identity who;
    struct stat st;
    char *cert = nullptr;
    if (context_is_login(k) || stat(k->key, &st) != 0 || st.st_uid != geteuid() ||
        !status_is_ok(pki_read(k->cert, false, &cert, nullptr))) {
        return false;
    }
    bool known = status_is_ok(pki_identity_of(cert, &who, nullptr));
    mem_free(cert);
    int64_t now_s = (int64_t)time(nullptr);
    *end_s = known ? who.not_after_s : 0;
    if (!known) {
        return false;
    }
    const int64_t life_s = who.not_after_s - who.not_before_s;
    if (life_s > USER_CERTIFICATE_S + DAY_S) {
        return who.not_after_s - now_s < WEEK_S;
    }
    return pki_due(who.not_before_s, who.not_after_s, now_s) ||
           (life_s >= WEEK_S && now_s - who.not_before_s >= DAY_S / 2 && access(k->key, W_OK) == 0);
}

void renewal_after(struct cli *cli)
{
    const struct context *k = nullptr;
    int64_t end_s = 0;
    if (!cli->connected || cli->contexts == nullptr ||
        !status_is_ok(context_find(cli->contexts, cli->options.context, &k, nullptr)) ||
        !is_due(k, &end_s)) {
        return;
    }
    AUTO_CLOSE int lock = lock_folder(k, false);
    if (lock < 0 || !is_due(k, &end_s)) {
        return; /* Another skep is at it, or has done it. */
    }
    struct errmsg msg = {.text = ""};
    const int64_t left_s = end_s - (int64_t)time(nullptr);
    if (!status_is_ok(renew(k, left_s < WEEK_S ? BEHIND_MS : SHOW_MS, &msg)) && left_s < WEEK_S) {
        (void)fprintf(stderr,
                      "skep: your certificate for %s expires in %" PRId64
                      " hours and could not be renewed: %s\n",
                      k->name, left_s / HOUR_S, msg.text);
    }
}
