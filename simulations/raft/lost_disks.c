#include "simulations/raft/lost_disks.h"

#include "common/check.h"
#include "common/mem.h"
#include "proto/stored_versions.h"
#include "proto/version.h"
#include "scheduler/replica/log_origin.h"
#include "simulations/raft/sim_io.h"

#include <inttypes.h>
#include <string.h>
#include <utlist.h>

enum {
    MEMBERS_MAX = 5,
    STEP_US = 1000,
    ELECTION_MS = 100,
    HEARTBEAT_MS = 20,
    SETTLE_MS_MAX = 30000,
    FIRST = 1,  /* a command of the first bootstrap */
    SECOND = 2, /* of any later bootstrap */
};

struct machine_state {
    uint64_t count, chain; /* of the first bootstrap's commands */
    uint64_t second;       /* how many others */
};

struct member {
    struct lost_disks_run *run;
    uint64_t id;
    char address[16];
    struct replica *replica; /* NULL: down */
    struct log_origin origin;
    struct log_origin_record stored;
    struct machine_state state;
    bool has_disk;
    bool survivor; /* must never apply a command of another bootstrap */
    bool cut;
    bool heard[MEMBERS_MAX]; /* a hello of that member, since both have started */
    struct cluster_id peers[MEMBERS_MAX];
};

/* Without data it is a hello. Any packet says what its sender's hello would. */
struct lost_disks_packet {
    struct member *from, *to;
    struct cluster_id cluster;
    uint64_t at_us;
    struct buffer data;
    struct lost_disks_packet *prev, *next;
};

struct lost_disks_run {
    struct lost_disks_options options;
    struct lost_disks_result result;
    struct sim_raft *world;
    struct member members[MEMBERS_MAX];
    size_t count;
    struct lost_disks_packet *packets;
    uint64_t random, tickets;
    uint32_t version; /* the cluster's */
    bool without_ids; /* All members write logs as the formats 1 and 5 have them. */
    bool unguarded;
    bool adding, added;
    struct machine_state kept; /* the state when the disks were lost; count 0: not yet */
};

static uint64_t below(struct lost_disks_run *r, uint64_t limit)
{
    r->random = r->random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (r->random >> 33) % limit;
}

static void trace(const struct member *m, const char *what)
{
    if (m->run->options.trace != nullptr) {
        (void)fprintf(m->run->options.trace, "%12" PRIu64 " s%" PRIu64 " %s; ID kind %u\n",
                      sim_raft_now_us(m->run->world), m->id, what, m->stored.cluster.kind);
    }
}

static bool holds(const struct lost_disks_run *r)
{
    return r->result.failure[0] == '\0';
}

static void violated(struct lost_disks_run *r, const char *what)
{
    if (holds(r)) {
        (void)snprintf(r->result.failure, sizeof r->result.failure, "%s", what);
    }
}

/* ---- The network ---- */

static bool is_guarded(const struct member *m)
{
    return !m->run->without_ids && !m->run->unguarded;
}

static void post(struct member *from, struct member *to, struct bytes data)
{
    struct lost_disks_run *r = from->run;
    if (to == from || to->replica == nullptr || from->cut || to->cut) {
        return;
    }
    struct lost_disks_packet *p = mem_must(mem_zalloc(1, sizeof *p));
    *p = (struct lost_disks_packet){.from = from,
                                    .to = to,
                                    .cluster = from->origin.record.cluster,
                                    .at_us = sim_raft_now_us(r->world) + below(r, 5000)};
    CHECK(status_is_ok(buffer_append(&p->data, data.data, data.size)));
    DL_APPEND(r->packets, p);
}

static void packet_free(struct lost_disks_run *r, struct lost_disks_packet *p)
{
    DL_DELETE(r->packets, p);
    buffer_close(&p->data);
    mem_free(p);
}

static void deliver(const struct lost_disks_packet *p)
{
    struct member *to = p->to;
    const struct bytes data = bytes_of(p->data.data, p->data.size);
    to->heard[p->from->id - 1] = true;
    to->peers[p->from->id - 1] = p->cluster;
    if (data.size == 0) {
        (void)(is_guarded(to) && log_origin_meet(&to->origin, &p->cluster));
    } else if (!is_guarded(to) || log_origin_admits(&to->origin, p->from->id, &p->cluster, data)) {
        CHECK(status_is_ok(replica_receive(to->replica, p->from->id, p->from->address, data)));
    }
}

static void hellos_send(struct member *m)
{
    for (size_t i = 0; i < m->run->count; i++) {
        post(m, &m->run->members[i], bytes_of(nullptr, 0));
    }
}

/* ---- A member ---- */

static void on_send(void *data, uint64_t to, const char *, bool, struct bytes message)
{
    struct member *m = data;
    if (m->heard[to - 1] && below(m->run, 50) != 0 &&
        (!is_guarded(m) || log_origin_sends(&m->origin, &m->peers[to - 1], message))) {
        post(m, &m->run->members[to - 1], message);
    }
}

static void state_check(const struct member *m)
{
    if (m->survivor && m->state.second > 0) {
        violated(m->run, "a survivor has taken commands of another bootstrap");
    }
}

static void on_apply(void *data, uint64_t index, uint64_t, struct bytes command)
{
    struct member *m = data;
    if (command.data[0] == FIRST) {
        m->state.count++;
        m->state.chain = m->state.chain * 31 + index * 257 + command.data[1];
    } else {
        m->state.second++;
        m->run->result.second_bootstrap = true;
    }
    state_check(m);
}

static void on_proposed(void *data, uint64_t, struct status s, uint64_t)
{
    struct member *m = data;
    m->run->result.commands += status_is_ok(s);
}

static void on_role(void *data, const struct replica_status *st)
{
    struct member *m = data;
    if (st->leader) {
        m->run->result.leaders++;
        trace(m, "leads");
    }
    if (!m->run->without_ids) {
        log_origin_lead(&m->origin, m->run->version);
    }
}

static void *on_pin(void *data)
{
    struct member *m = data;
    return mem_must(mem_dup(&m->state, sizeof m->state));
}

static struct status on_encode(void *, const void *pin, struct parts *out)
{
    return buffer_append(mem_must(parts_next(out)), pin, sizeof(struct machine_state));
}

static void on_unpin(void *, void *pin)
{
    mem_free(pin);
}

static struct status on_restore(void *data, struct bytes state)
{
    struct member *m = data;
    CHECK(state.size == sizeof m->state);
    memcpy(&m->state, state.data, sizeof m->state);
    state_check(m);
    return status_ok();
}

static void on_fatal(void *data, const char *why)
{
    violated(((struct member *)data)->run, why);
}

static bool on_store(void *data, const struct log_origin_record *record)
{
    struct member *m = data;
    m->stored = *record;
    return true;
}

static void on_changed(void *data)
{
    trace(data, "stores its ID");
    hellos_send(data);
}

static struct replica_member member_row(const struct member *m)
{
    struct replica_member row = {.id = m->id, .role = REPLICA_VOTER};
    memcpy(row.address, m->address, sizeof m->address);
    return row;
}

/* As the daemon does, a member bootstraps unless it has a disk, be it a wiped one. */
static void start(struct member *m)
{
    struct lost_disks_run *r = m->run;
    const struct replica_config config = {.folder = "-",
                                          .id = m->id,
                                          .address = m->address,
                                          .election_timeout_ms = ELECTION_MS,
                                          .heartbeat_ms = HEARTBEAT_MS,
                                          .snapshot_threshold = 20 + (uint32_t)below(r, 400),
                                          .snapshot_trailing = 8,
                                          .catch_up_index = m->stored.catch_up_index};
    const struct replica_events events = {.data = m,
                                          .send = on_send,
                                          .on_apply = on_apply,
                                          .on_proposed = on_proposed,
                                          .on_role = on_role,
                                          .snapshot_pin = on_pin,
                                          .snapshot_encode = on_encode,
                                          .snapshot_unpin = on_unpin,
                                          .restore = on_restore,
                                          .on_fatal = on_fatal};
    if (m->replica != nullptr) {
        return;
    }
    struct replica_member rows[MEMBERS_MAX];
    for (size_t i = 0; i < r->count; i++) {
        rows[i] = member_row(&r->members[i]);
    }
    if (!m->has_disk) {
        CHECK(status_is_ok(sim_raft_bootstrap(r->world, &config, rows, r->count, nullptr)));
    }
    m->has_disk = true;
    m->state = (struct machine_state){.count = 0};
    trace(m, "starts");
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(replica_open_sim(&m->replica, r->world, &config, &events, &msg))) {
        violated(r, msg.text);
        return;
    }
    m->origin = (struct log_origin){.record = m->stored,
                                    .replica = m->replica,
                                    .store = on_store,
                                    .changed = on_changed,
                                    .data = m};
    if (!r->without_ids) {
        log_origin_start(&m->origin, id_make(1, m->id, below(r, UINT32_MAX)));
    }
}

static void crash(struct member *m)
{
    struct lost_disks_run *r = m->run;
    struct lost_disks_packet *p, *next;
    trace(m, "stops");
    sim_raft_crash(r->world, m->id);
    m->replica = nullptr;
    for (size_t i = 0; i < r->count; i++) {
        m->heard[i] = false;
        r->members[i].heard[m->id - 1] = false;
    }
    DL_FOREACH_SAFE(r->packets, p, next) {
        if (p->from == m || p->to == m) {
            packet_free(r, p);
        }
    }
}

static void disk_lose(struct member *m)
{
    crash(m);
    trace(m, "loses its disk");
    sim_raft_wipe(m->run->world, m->id);
    m->stored = (struct log_origin_record){.catch_up_term = 0};
    m->has_disk = false;
    m->survivor = false;
}

/* ---- Time ---- */

static bool leads(const struct member *m)
{
    return m->replica != nullptr && replica_status(m->replica).leader;
}

/* Once the disks are lost, only a leader without the first bootstrap's state is given commands. */
static void propose(struct member *m)
{
    struct lost_disks_run *r = m->run;
    const uint8_t command[2] = {r->kept.count == 0 ? FIRST : SECOND, (uint8_t)r->tickets};
    if (r->kept.count == 0 || m->state.count == 0) {
        (void)!status_is_ok(replica_propose(m->replica, r->tickets++, bytes_of(command, 2)));
    }
}

static void pass(struct lost_disks_run *r, uint64_t ms, bool work)
{
    for (; ms > 0 && holds(r); ms--) {
        uint64_t now_us = sim_raft_now_us(r->world) + STEP_US;
        struct lost_disks_packet *p, *next;
        sim_raft_advance(r->world, now_us);
        DL_FOREACH_SAFE(r->packets, p, next) {
            if (p->at_us <= now_us) {
                deliver(p);
                packet_free(r, p);
            }
        }
        for (struct member *m = r->members; m < r->members + r->count; m++) {
            if (m->replica != nullptr && below(r, 50) == 0) {
                hellos_send(m); /* as after dialling again */
            }
            if (work && below(r, 10) == 0 && leads(m)) {
                propose(m);
            }
        }
    }
}

static struct member *leader_of(struct lost_disks_run *r)
{
    for (struct member *m = r->members; m < r->members + r->count; m++) {
        if (leads(m)) {
            return m;
        }
    }
    return nullptr;
}

static bool all_agree(struct lost_disks_run *r)
{
    const struct member *l = leader_of(r);
    if (l == nullptr) {
        return false;
    }
    bool agree = true;
    for (const struct member *m = r->members; m < r->members + r->count && agree; m++) {
        agree = replica_status(m->replica).applied_index == replica_status(l->replica).last_index &&
                memcmp(&m->state, &l->state, sizeof l->state) == 0 &&
                cluster_id_equal(&m->origin.record.cluster, &l->origin.record.cluster) &&
                m->stored.catch_up_term == 0;
    }
    return agree;
}

static void heal(struct lost_disks_run *r)
{
    for (struct member *m = r->members; m < r->members + r->count; m++) {
        m->cut = false;
        start(m);
    }
}

/* Heals everything, and waits until all members have one ID and one state. */
static void settle(struct lost_disks_run *r, const char *otherwise)
{
    heal(r);
    for (unsigned ms = 0; ms < SETTLE_MS_MAX && holds(r); ms += 10) {
        pass(r, 10, false);
        if (all_agree(r)) {
            return;
        }
    }
    violated(r, otherwise);
}

/* ---- The steps ---- */

/* Strikes a member as soon as it has an entry of its own, which a leader has first. */
static void shake(struct lost_disks_run *r)
{
    for (unsigned ms = 0; ms < 2000 && holds(r); ms++) {
        struct member *m = &r->members[below(r, r->count)];
        bool early = m->replica != nullptr && replica_status(m->replica).last_index > 1 &&
                     !cluster_id_has_log(&m->stored.cluster);
        if (m->replica == nullptr && below(r, 40) == 0) {
            start(m);
        } else if (m->replica != nullptr && below(r, early ? 4 : 200) == 0) {
            crash(m);
        } else if (below(r, m->cut ? 30 : 200) == 0) {
            m->cut = !m->cut;
        }
        pass(r, 1, true);
    }
}

static void work_a_while(struct lost_disks_run *r)
{
    for (unsigned i = 0; i < 100 && holds(r) && (i == 0 || r->members[0].state.count == 0); i++) {
        pass(r, 50 + below(r, 500), true);
    }
    settle(r, "the members do not agree");
}

/* All members stop, and start with IDs. Half of the runs lose their disks before the migration. */
static void upgrade(struct lost_disks_run *r)
{
    for (struct member *m = r->members; m < r->members + r->count; m++) {
        crash(m);
    }
    r->without_ids = false;
    shake(r);
    settle(r, "the upgrade does not end with one ID");
    r->version = below(r, 2) == 0 ? VERSION_OLDEST : r->version;
    for (struct member *m = r->members; m < r->members + r->count && holds(r); m++) {
        log_origin_lead(&m->origin, r->version);
    }
    work_a_while(r);
}

static void bootstrap(struct lost_disks_run *r)
{
    r->without_ids = below(r, 3) == 0;
    r->version = r->without_ids ? (uint32_t)VERSION_5 : VERSION_OLDEST;
    for (size_t i = 0; i < r->count; i++) {
        r->members[i] = (struct member){.run = r, .id = i + 1};
        (void)snprintf(r->members[i].address, sizeof r->members[i].address, "10.0.0.%u:1",
                       (unsigned)(uint8_t)(i + 1));
    }
    shake(r);
    settle(r, "the bootstrap does not end with one ID");
    work_a_while(r);
    if (r->without_ids) {
        upgrade(r);
    }
    if (r->version == VERSION_OLDEST && !cluster_id_is_permanent(&r->members[0].stored.cluster)) {
        violated(r, "the ID is not permanent");
    }
}

static void lose_one(struct lost_disks_run *r)
{
    struct member *m = &r->members[below(r, r->count)];
    disk_lose(m);
    pass(r, below(r, 500), true);
    start(m);
    pass(r, below(r, 500), true);
    settle(r, "a member with an empty disk does not catch up");
}

/* Returns a survivor. */
static struct member *lose_majority(struct lost_disks_run *r)
{
    size_t first = below(r, r->count), lost = r->count / 2 + 1 + below(r, r->count / 2);
    r->kept = r->members[0].state;
    r->unguarded = r->options.unguarded;
    for (size_t i = 0; i < r->count; i++) {
        struct member *m = &r->members[(first + i) % r->count];
        m->survivor = true;
        if (i < lost) {
            disk_lose(m);
        } else if (below(r, 3) != 0) {
            crash(m);
        } else {
            m->cut = below(r, 2) == 0;
        }
    }
    for (uint64_t round = below(r, 12); round != UINT64_MAX; round--) {
        for (size_t i = 0; i < lost; i++) {
            struct member *m = &r->members[(first + i) % r->count];
            crash(m);
            start(m);
        }
        pass(r, 100 + below(r, 600), true);
    }
    heal(r);
    pass(r, 2000, true);
    return &r->members[(first + r->count - 1) % r->count];
}

static void on_added(void *data, struct status s, const char *)
{
    struct lost_disks_run *r = data;
    r->adding = false;
    r->added = status_is_ok(s);
}

static void add(struct lost_disks_run *r, struct member *leader, const struct member *m)
{
    const struct replica_member row = member_row(m);
    r->adding = true;
    replica_add(leader->replica, &row, on_added, r);
    while (r->adding && holds(r)) {
        pass(r, 1, false);
    }
    if (!r->added) {
        violated(r, "a wiped member cannot be added");
    }
}

static void recover(struct lost_disks_run *r, struct member *survivor)
{
    for (struct member *m = r->members; m < r->members + r->count; m++) {
        crash(m);
        if (m != survivor) {
            disk_lose(m);
            m->has_disk = true;
        }
    }
    const struct replica_member alone = member_row(survivor);
    sim_raft_recover(r->world, &alone);
    survivor->stored.cluster.recovered_ms = 1;
    heal(r);
    for (unsigned ms = 0; ms < SETTLE_MS_MAX && holds(r) && !leads(survivor); ms++) {
        pass(r, 1, false);
    }
    if (memcmp(&survivor->state, &r->kept, sizeof r->kept) != 0) {
        violated(r, "the survivor's log is not recoverable");
    }
    for (struct member *m = r->members; m < r->members + r->count && holds(r); m++) {
        if (m != survivor) {
            add(r, survivor, m);
        }
    }
    settle(r, "the recovered cluster does not agree");
}

void lost_disks_run(const struct lost_disks_options *options, struct lost_disks_result *out)
{
    struct lost_disks_run *r = mem_must(mem_zalloc(1, sizeof *r));
    r->options = *options;
    r->random = options->seed * UINT64_C(0x9e3779b97f4a7c15);
    r->world = sim_raft_new(options->seed);
    r->count = below(r, 3) == 0 ? 5 : 3;
    uint64_t begun_us = sim_raft_now_us(r->world);
    bootstrap(r);
    if (holds(r)) {
        lose_one(r);
    }
    struct member *survivor = holds(r) ? lose_majority(r) : nullptr;
    if (holds(r)) {
        recover(r, survivor);
    }
    r->result.virtual_ms = (sim_raft_now_us(r->world) - begun_us) / 1000;
    *out = r->result;
    for (size_t i = 0; i < r->count; i++) {
        crash(&r->members[i]);
    }
    sim_raft_free(r->world);
    mem_free(r);
}
