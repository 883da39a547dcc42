#include "simulations/population.h"

#include "simulations/agents.h"
#include "simulations/backups.h"
#include "simulations/canaries.h"
#include "simulations/checks.h"
#include "simulations/contention.h"
#include "simulations/fairness.h"
#include "simulations/faults.h"
#include "simulations/gateways.h"
#include "simulations/keepers.h"
#include "simulations/ledger.h"
#include "simulations/manifests.h"
#include "simulations/operators.h"
#include "simulations/pools.h"
#include "simulations/racers.h"
#include "simulations/reads.h"
#include "simulations/spawners.h"

/* Until the first snapshot a restarted scheduler knows only what is in its log. */
enum { SNAPSHOT_OFTEN = 64, SNAPSHOT_RARELY = 4096, SNAPSHOT_NEVER = 1000000 };

void population_open(struct world *w, uint64_t seed)
{
    const struct world_shape *s = &w->shape;
    for (uint32_t stream = 0; stream < STREAM_COUNT_; stream++) {
        w->streams[stream] = world_stream_start(seed, stream);
    }
    world_stream_use(w, STREAM_WORLD);
    w->hash = UINT64_C(0xcbf29ce484222325);
    w->raft = sim_raft_new(world_random(w));
    bool never = world_chance(w, 500) && world_has(w, FEATURE_POWER_FAILURES);
    w->functions = functions;
    w->functions_count = FUNCTIONS_COUNT;
    w->services = services_new(w);
    w->pools = pools_new(w);
    w->contention = contention_new(w);
    w->snapshot_threshold = never                      ? SNAPSHOT_NEVER
                            : w->contention != nullptr ? SNAPSHOT_RARELY
                                                       : SNAPSHOT_OFTEN;
    w->ledger = ledger_new(w);
    w->manifests = manifests_new(w);
    w->network = network_new(w, seed);
    w->checks = checks_new(w);
    w->errands = errands_new(w);
    w->backups = backups_new(w);
    w->reads = reads_new(w);
    w->canaries = canaries_new();
    w->schedulers = schedulers_new(w, s->schedulers, s->spares);
    world_stream_use(w, STREAM_MACHINES);
    w->agents = agents_new(w, s->agents);
    world_stream_use(w, STREAM_WORLD);
    w->clients = clients_new(w, s->clients);
    w->gateways = gateways_new(w);
    w->spawners = spawners_new(w, s->spawners);
    w->racers = racers_new(w);
    w->operators = operators_new(w);
    w->keepers = keepers_new(w);
    w->cloud = cloud_new(w);
    w->fairness = fairness_new(w);
    faults_disks(w);
}

void population_start(struct world *w)
{
    schedulers_start(w->schedulers);
    agents_start(w->agents);
    if (w->gateways != nullptr) {
        gateways_start(w);
    }
}

void population_close(struct world *w)
{
    fairness_free(w->fairness);
    w->fairness = nullptr;
    gateways_free(w->gateways);
    schedulers_free(w->schedulers);
    agents_free(w->agents);
    clients_free(w->clients);
    spawners_free(w->spawners);
    racers_free(w->racers);
    keepers_free(w->keepers);
    backups_free(w->backups);
    reads_free(w->reads);
    canaries_free(w->canaries);
    errands_free(w->errands);
    operators_free(w->operators);
    checks_free(w->checks);
    mem_free(w->owners);
    mem_free(w->why);
    mem_free(w->server_checks);
    mem_free(w->tree_checks);
    mem_free(w->manifests);
    mem_free(w->ledger);
    contention_free(w->contention);
    cloud_free(w->cloud);
    pools_free(w->pools);
    services_free(w->services);
    network_free(w->network);
    sim_raft_free(w->raft);
    mem_free(w->heap);
}
