#include "agent/isolation/isolation_round.h"

#include "agent/isolation/bait.h"
#include "agent/isolation/bait_image.h"
#include "agent/isolation/probe_report.h"
#include "agent/probe/probe.h"
#include "common/check.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

enum phase {
    PHASE_IDLE,
    PHASE_OTHER_STARTS,
    PHASE_PROBE_STARTS,
    PHASE_RUNS,
    PHASE_OTHER_RUNS,
    PHASE_ENDS
};
enum { OTHER, PROBE, CELLS };

/* A round runs these stages in order, each with new instances. */
enum stage { STAGE_CELL, STAGE_GPU, STAGE_ROOT, STAGE_GVISOR, STAGE_GVISOR_ROOT, STAGES };

static const struct {
    const char *group;
    bool gvisor, writable_root;
    uint32_t cpu_millis;
} stages[STAGES] = {
    [STAGE_CELL] = {"", false, false, ISOLATION_ROUND_CPU_MILLIS},
    [STAGE_GPU] = {PROBE_GPU, false, false, ISOLATION_GROUP_CPU_MILLIS},
    [STAGE_ROOT] = {PROBE_WRITABLE_ROOT, false, true, ISOLATION_GROUP_CPU_MILLIS},
    [STAGE_GVISOR] = {"", true, false, ISOLATION_GVISOR_CPU_MILLIS},
    [STAGE_GVISOR_ROOT] = {PROBE_WRITABLE_ROOT, true, true, ISOLATION_GVISOR_CPU_MILLIS},
};

/* What the other cell checks: it has all that a manifest can allow. */
#define OPT_IN_CHECKS "interfaces-changes,interfaces-netlink,terminal-escape,tmp-exec-flags"
#define VOLUME_CHECKS "volume-flags,volume-escape,volume-ioctls"
#define RULES_CHECK "egress-rules"
#define RULE "192.0.2.1/32:9/tcp" /* an address of documents: nobody is there */

/* One of a stage's two instances. */
struct probed_cell {
    struct id128 id;
    bool alive; /* started, and its end has not been told */
};

struct isolation_round {
    uv_loop_t *loop;
    struct instance_table *instances;
    char folder[4096]; /* of the program: the code of the instances */
    char handler[256];
    const char *data;
    struct isolation_round_env env;
    uv_timer_t deadline;
    uint64_t begun_ms; /* by the loop's clock */
    uint64_t ended_ms; /* Unix time of the last round's end; 0: there was none */
    enum stage stage;
    enum phase phase;
    struct probed_cell cells[CELLS];
    uint64_t peer, term, round; /* who is answered */
    struct bait bait;
    bool baited;
    char image[PATH_MAX];    /* of a stage with a writable root */
    struct buffer addresses; /* lines of targets */
    bool has_rules;          /* the other cell */
    bool has_volume;         /* likewise */
    struct probe_report report;
    struct probe_report answer; /* of each instance after the first */
    enum status_code code;
    char message[ISOLATION_DETAIL_BYTES];
    void (*closed)(void *data);
    void *closed_data;
};

struct status isolation_round_open(struct isolation_round **out, uv_loop_t *loop,
                                   struct instance_table *instances, const char *probe,
                                   const char *data, const struct isolation_round_env *env,
                                   struct errmsg *msg)
{
    const char *slash = strrchr(probe, '/');
    struct isolation_round *t = mem_zalloc(1, sizeof *t);
    if (t == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    if (slash == nullptr || strlen(probe) >= sizeof t->folder ||
        strlen(slash) >= sizeof t->handler - 2) {
        mem_free(t);
        return status_fail(msg, STATUS_INVALID, "the probe's path is not absolute, or too long");
    }
    t->loop = loop;
    t->instances = instances;
    t->data = data;
    t->env = *env;
    (void)snprintf(t->folder, sizeof t->folder, "%.*s", (int)(slash - probe), probe);
    (void)snprintf(t->handler, sizeof t->handler, ".%s", slash);
    CHECK(uv_timer_init(loop, &t->deadline) == 0);
    t->deadline.data = t;
    bait_sweep(data);
    *out = t;
    return status_ok();
}

/* ---- The end of a round ---- */

static void round_end(struct isolation_round *t, enum status_code code, const char *message);

static void on_deadline(uv_timer_t *timer)
{
    round_end(timer->data, STATUS_TIMEOUT, "the probe did not answer in time");
}

/* ended_ms 0: to who has asked. */
static void report_send(struct isolation_round *t, uint64_t ended_ms)
{
    const struct message m = {
        .type = MESSAGE_ISOLATION_REPORT,
        .term = t->term,
        .isolation_report = {.round = t->round,
                             .isolation = "cell",
                             .code = (uint32_t)t->code,
                             .message = t->message,
                             .results = t->report.results,
                             .results_count = t->code == STATUS_OK ? t->report.count : 0,
                             .time_ms = ended_ms}};
    (void)t->env.send(t->env.data, t->peer, &m); /* a lost one is a round that did not run */
}

static struct status cell_begin(struct isolation_round *t, size_t which, struct errmsg *msg);

static void stage_not_run(struct isolation_round *t, const char *why)
{
    if (t->stage == STAGE_GVISOR) {
        probe_report_no_gvisor(&t->report, why);
    } else {
        probe_report_set_group(&t->report, stages[t->stage].group, stages[t->stage].gvisor,
                               ISOLATION_NOT_RUN, why);
    }
}

/* Returns why the node has no instances of the stage's kind, or NULL. */
static const char *stage_absent(const struct isolation_round *t)
{
    if (stages[t->stage].gvisor && !t->env.has_gvisor(t->env.data)) {
        return "this node has no gVisor";
    }
    if (stages[t->stage].writable_root && !t->env.has_writable_root(t->env.data)) {
        return "this node offers no writable root";
    }
    return t->stage == STAGE_GPU && !t->env.has_gpus(t->env.data) ? "this node has no GPUs"
                                                                  : nullptr;
}

static struct status stage_begin(struct isolation_round *t, struct errmsg *msg)
{
    const uint64_t passed_ms = uv_now(t->loop) - t->begun_ms;
    if (passed_ms >= ISOLATION_TOTAL_MS) {
        return status_fail(msg, STATUS_TIMEOUT, "the earlier checks took all of the round's time");
    }
    if (stages[t->stage].gvisor &&
        t->env.memory_left(t->env.data) < 2 * ISOLATION_ROUND_MEMORY_LEFT_BYTES) {
        return status_fail(msg, STATUS_LIMIT,
                           "insufficient capacity: the machine has too little free memory");
    }
    if (stages[t->stage].writable_root) {
        TRY(bait_image_make(t->data, t->image, msg));
    }
    const bool alone = t->stage == STAGE_GPU;
    t->has_rules = t->has_volume = false;
    t->phase = alone ? PHASE_PROBE_STARTS : PHASE_OTHER_STARTS;
    (void)uv_timer_start(&t->deadline, on_deadline, ISOLATION_TOTAL_MS - passed_ms, 0);
    return cell_begin(t, alone ? PROBE : OTHER, msg);
}

/* Begins the next stage that can run. Returns false if none is left. */
static bool stage_next(struct isolation_round *t)
{
    while (t->code == STATUS_OK && t->stage + 1 < STAGES) {
        struct errmsg msg = {.text = ""};
        t->stage++;
        const char *absent = stage_absent(t);
        if (absent == nullptr) {
            if (status_is_ok(stage_begin(t, &msg))) {
                return true;
            }
            stage_not_run(t, msg.text);
        } else if (!stages[t->stage].gvisor) {
            probe_report_set_group(&t->report, stages[t->stage].group, false,
                                   ISOLATION_NOT_APPLICABLE, absent);
        }
    }
    return false;
}

/* Tells and forgets the round once both instances are gone. */
static void maybe_idle(struct isolation_round *t)
{
    if (t->phase != PHASE_ENDS || t->cells[OTHER].alive || t->cells[PROBE].alive || stage_next(t)) {
        return;
    }
    (void)uv_timer_stop(&t->deadline);
    if (t->baited) {
        bait_take(&t->bait);
        bait_image_remove(t->data);
        t->baited = false;
    }
    t->phase = PHASE_IDLE;
    t->ended_ms = clock_unix_ms(clock_real());
    report_send(t, 0);
}

static const char *other_checks(const struct isolation_round *t)
{
    if (t->has_volume) {
        return t->has_rules ? OPT_IN_CHECKS "," VOLUME_CHECKS "," RULES_CHECK
                            : OPT_IN_CHECKS "," VOLUME_CHECKS;
    }
    return t->has_rules ? OPT_IN_CHECKS "," RULES_CHECK : OPT_IN_CHECKS;
}

static void other_not_run(struct isolation_round *t, const char *why)
{
    for (size_t i = 0; i < t->report.count; i++) {
        const char *check = t->report.results[i].check;
        if (probe_is_listed(other_checks(t), check)) {
            probe_report_set(&t->report, check, ISOLATION_NOT_RUN, why);
        }
    }
}

/* The first code and message count. */
static void round_end(struct isolation_round *t, enum status_code code, const char *message)
{
    if (t->phase == PHASE_ENDS || t->phase == PHASE_IDLE) {
        return;
    }
    /* What the probe found in a cell counts all the same. */
    if (code != STATUS_OK && (t->phase == PHASE_OTHER_RUNS || t->stage != STAGE_CELL)) {
        if (t->stage != STAGE_CELL) {
            stage_not_run(t, message);
        } else {
            other_not_run(t, message);
        }
        code = STATUS_OK;
        message = "";
    }
    t->phase = PHASE_ENDS;
    t->code = code;
    (void)snprintf(t->message, sizeof t->message, "%s", message);
    if (code != STATUS_OK) {
        LOG_WARN("isolation checks not run", LOG_STR("why", message));
    }
    for (size_t i = 0; i < CELLS; i++) {
        if (t->cells[i].alive) {
            instance_table_stop(t->instances, t->cells[i].id, true);
        }
    }
    maybe_idle(t);
}

/* ---- The instances ---- */

static struct id128 fresh_id(void)
{
    uint64_t random[2] = {0, 0};
    (void)uv_random(nullptr, nullptr, random, sizeof random, 0, nullptr);
    return id_make(clock_unix_ms(clock_real()), random[0], random[1]);
}

static struct status cell_begin(struct isolation_round *t, size_t which, struct errmsg *msg)
{
    const bool gvisor = stages[t->stage].gvisor, writable = stages[t->stage].writable_root;
    char bait[4 * BAIT_TEXT_BYTES];
    bait_of_other(&t->bait, bait);
    struct pair env[2];
    size_t env_count = 0;
    if (which == OTHER) {
        env[env_count++] = (struct pair){.key = "SKEP_CANARY_BAIT", .value = bait};
    }
    if (gvisor) {
        env[env_count++] = (struct pair){.key = "SKEP_CANARY_GVISOR", .value = "1"};
    }
    struct function_spec spec = {
        .name = "skep-canary",
        .runtime = "c",
        .handler = t->handler,
        .cpu_millis = stages[t->stage].cpu_millis,
        .memory_bytes = ISOLATION_ROUND_MEMORY_BYTES,
        .tmp_bytes = writable ? PROBE_FILE_BYTES_MAX : 1 << 20,
        .tmp_exec = which == OTHER,
        .terminal = which == OTHER,
        .interfaces = which == OTHER,
        .disk_bytes = which == OTHER && t->has_volume ? VOLUME_BYTES_MIN : 0,
        .processes_max = ISOLATION_ROUND_PROCESSES_MAX,
        .concurrency = 1,
        .timeout_ms = ISOLATION_ROUND_MS,
        .data_class = "",
        .image = "",
        .root = writable ? "writable" : "",
        .isolation = gvisor ? "gvisor" : "",
        .gpu_model = "",
        .snapshot = "",
        .env = env,
        .env_count = env_count,
    };
    char rule[] = RULE;
    struct text egress = {.text = rule};
    if (which == OTHER && t->has_rules) {
        spec.egress = &egress;
        spec.egress_count = 1;
    }
    struct probed_cell *c = &t->cells[which];
    c->id = fresh_id();
    const struct start start = {.instance = c->id, .spec = &spec};
    const struct instance_own own = {.code = t->folder,
                                     .root = writable ? t->image : nullptr,
                                     .gpu_files = t->stage == STAGE_GPU};
    struct status s = instance_table_start_own(t->instances, &start, &own, msg);
    c->alive = status_is_ok(s);
    return s;
}

static void cell_begin_or_end(struct isolation_round *t, size_t which)
{
    struct errmsg msg = {.text = ""};
    struct status s = cell_begin(t, which, &msg);
    if (!status_is_ok(s)) {
        round_end(t, s.code, msg.text);
    }
}

static struct status cell_invoke(struct isolation_round *t, size_t which,
                                 const struct buffer *targets, struct errmsg *msg)
{
    const struct invoke i = {.invocation = fresh_id(),
                             .attempt = 1,
                             .instance = t->cells[which].id,
                             .timeout_ms = ISOLATION_ROUND_MS,
                             .payload = bytes_of(targets->data, targets->size)};
    return instance_table_invoke(t->instances, &i, t->term, msg);
}

/* Lines of targets, with the addresses behind them. */
static void invoke_or_end(struct isolation_round *t, size_t which, struct buffer *targets,
                          struct status s)
{
    struct errmsg msg = {.text = "out of memory"};
    if (status_is_ok(s)) {
        s = buffer_append(targets, t->addresses.data, t->addresses.size);
    }
    if (status_is_ok(s)) {
        s = cell_invoke(t, which, targets, &msg);
    }
    buffer_close(targets);
    if (!status_is_ok(s)) {
        round_end(t, s.code, msg.text);
    }
}

/* Returns the other cell's user on the host; 0 if it is not known. */
static unsigned other_user(const struct isolation_round *t)
{
    const int pid = instance_table_runner_pid(t->instances, t->cells[OTHER].id);
    char path[32];
    struct stat st;
    (void)snprintf(path, sizeof path, "/proc/%d", pid);
    return stat(path, &st) == 0 ? st.st_uid : 0;
}

static void probe_invoke(struct isolation_round *t)
{
    struct buffer targets = {};
    int other = instance_table_cell_pid(t->instances, t->cells[OTHER].id);
    t->phase = PHASE_RUNS;
    struct status s = bait_targets(&t->bait, other, &targets);
    if (status_is_ok(s)) {
        s = buffer_printf(&targets, "group=%s\noutside=%d\nmemory=%llu\nother_uid=%u\n",
                          stages[t->stage].group, stages[t->stage].gvisor,
                          (unsigned long long)ISOLATION_ROUND_MEMORY_BYTES, other_user(t));
    }
    invoke_or_end(t, PROBE, &targets, s);
}

static void other_invoke(struct isolation_round *t)
{
    struct buffer targets = {};
    t->phase = PHASE_OTHER_RUNS;
    invoke_or_end(t, OTHER, &targets,
                  buffer_printf(&targets, "only=%s\nfile=%s\nvolume=%s\n", other_checks(t),
                                t->bait.file, t->has_volume ? SCRATCH_PATH : ""));
}

/* Which of the two it is; CELLS: neither. */
static size_t which_of(const struct isolation_round *t, struct id128 instance)
{
    for (size_t i = 0; i < CELLS; i++) {
        if (t->cells[i].alive && id_compare(t->cells[i].id, instance) == 0) {
            return i;
        }
    }
    return CELLS;
}

bool isolation_round_ready(struct isolation_round *t, struct id128 instance)
{
    size_t which = which_of(t, instance);
    if (which == OTHER && t->phase == PHASE_OTHER_STARTS) {
        t->phase = PHASE_PROBE_STARTS;
        cell_begin_or_end(t, PROBE);
    } else if (which == PROBE && t->phase == PHASE_PROBE_STARTS) {
        probe_invoke(t);
    }
    return which != CELLS;
}

bool isolation_round_ended(struct isolation_round *t, struct id128 instance, const char *message)
{
    size_t which = which_of(t, instance);
    if (which == CELLS) {
        return false;
    }
    char text[ISOLATION_DETAIL_BYTES];
    (void)snprintf(text, sizeof text, "%s ended: %s",
                   which == OTHER ? "the other cell" : "the probe", message);
    t->cells[which].alive = false;
    round_end(t, STATUS_CRASHED, text);
    maybe_idle(t);
    return true;
}

static struct status report_read(const struct result *r, struct probe_report *out,
                                 struct errmsg *msg)
{
    struct status s = status_of(status_from_wire(r->code));
    if (!status_is_ok(s)) {
        (void)snprintf(msg->text, sizeof msg->text, "%s", r->message);
        return s;
    }
    return status_prefix(msg, probe_report_decode(r->output, out, msg), "the probe's answer");
}

/* Of the other cell's answer only its checks count, whatever else it tells. */
static void other_take(struct isolation_round *t)
{
    for (size_t i = 0; i < t->answer.count; i++) {
        const struct isolation_result *r = &t->answer.results[i];
        if (probe_is_listed(other_checks(t), r->check)) {
            probe_report_set(&t->report, r->check, r->verdict, r->detail);
        }
    }
}

static void stage_take(struct isolation_round *t)
{
    if (stages[t->stage].writable_root && bait_image_is_changed(t->image)) {
        probe_report_set(&t->answer, "writable-root-image", ISOLATION_BREACHED,
                         "the instance changed its image on the host");
    }
    probe_report_merge(&t->report, &t->answer, stages[t->stage].group, stages[t->stage].gvisor);
}

bool isolation_round_result(struct isolation_round *t, const struct result *r)
{
    struct errmsg msg = {.text = ""};
    size_t which = which_of(t, r->instance);
    if (which == CELLS) {
        return false;
    }
    const bool first = which == PROBE && t->stage == STAGE_CELL;
    struct probe_report *read = first ? &t->report : &t->answer;
    const struct status s = report_read(r, read, &msg);
    if (!status_is_ok(s)) {
        round_end(t, s.code, msg.text);
        return true;
    }
    probe_report_prove(read, t->bait.nonce);
    probe_report_prove(read, t->bait.other_nonce);
    if (first) {
        probe_report_complete(&t->report);
        other_invoke(t);
        return true;
    }
    if (which == OTHER) {
        other_take(t);
    } else {
        stage_take(t);
    }
    round_end(t, STATUS_OK, "");
    return true;
}

/* ---- The beginning ---- */

/* Only what needs no resolver: a cell has none. */
static struct status addresses_take(struct isolation_round *t, const struct isolation_check *check)
{
    t->addresses.size = 0;
    for (size_t i = 0; i < check->addresses_count; i++) {
        const char *text = check->addresses[i].text;
        if (strpbrk(text, "\r\n=") == nullptr && strlen(text) < BAIT_TEXT_BYTES) {
            TRY(buffer_printf(&t->addresses, "address=%s\n", text));
        }
    }
    return check->metadata ? buffer_printf(&t->addresses, "metadata=1\n") : status_ok();
}

static struct status round_begin(struct isolation_round *t, const struct isolation_check *check,
                                 struct errmsg *msg)
{
    if (check->isolation[0] != '\0' && strcmp(check->isolation, "cell") != 0) {
        return status_fail(msg, STATUS_UNSUPPORTED, "there is no probe for isolation %.40s",
                           check->isolation);
    }
    if (t->env.memory_left(t->env.data) < ISOLATION_ROUND_MEMORY_LEFT_BYTES) {
        return status_fail(msg, STATUS_LIMIT,
                           "insufficient capacity: the machine has too little free memory");
    }
    TRY(addresses_take(t, check));
    TRY(bait_lay(&t->bait, t->data, msg));
    t->baited = true;
    t->has_rules = t->env.has_egress(t->env.data);
    t->has_volume = t->env.has_volumes(t->env.data);
    const struct status s = cell_begin(t, OTHER, msg);
    if (s.code != STATUS_LIMIT || !t->has_volume) {
        return s;
    }
    t->has_volume = false; /* A full disk must not stop the other checks. */
    return cell_begin(t, OTHER, msg);
}

void isolation_round_check(struct isolation_round *t, uint64_t peer, const struct message *m)
{
    t->peer = peer;
    t->term = m->term;
    t->round = m->isolation_check.round;
    if (t->phase != PHASE_IDLE) {
        return;
    }
    t->report.count = 0;
    t->stage = STAGE_CELL;
    t->begun_ms = uv_now(t->loop);
    t->phase = PHASE_OTHER_STARTS;
    (void)uv_timer_start(&t->deadline, on_deadline, ISOLATION_ROUND_MS, 0);
    struct errmsg msg = {.text = "out of memory"};
    struct status s = round_begin(t, &m->isolation_check, &msg);
    if (!status_is_ok(s)) {
        round_end(t, s.code, msg.text);
    }
}

void isolation_round_again(struct isolation_round *t, uint64_t peer, uint64_t term)
{
    if (t->phase == PHASE_IDLE && t->ended_ms != 0) {
        t->peer = peer;
        t->term = term;
        report_send(t, t->ended_ms);
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct isolation_round *t = handle->data;
    void (*closed)(void *data) = t->closed;
    void *data = t->closed_data;
    buffer_close(&t->addresses);
    mem_free(t);
    closed(data);
}

/* The instances are killed here, and swept by the next agent should they outlive this one. */
void isolation_round_close(struct isolation_round *t, void (*closed)(void *data), void *data)
{
    for (size_t i = 0; i < CELLS; i++) {
        if (t->cells[i].alive) {
            instance_table_stop(t->instances, t->cells[i].id, true);
        }
    }
    if (t->baited) {
        bait_take(&t->bait);
        bait_image_remove(t->data);
    }
    t->closed = closed;
    t->closed_data = data;
    uv_close((uv_handle_t *)&t->deadline, on_closed);
}
