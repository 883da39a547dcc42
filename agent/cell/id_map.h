/* The ID maps of ID-mapped mounts: which host ID stands for which owner on the disk.
 *
 * Thread: any; id_map_open forks a child that only waits. */
#ifndef AGENT_CELL_ID_MAP_H
#define AGENT_CELL_ID_MAP_H

#include "agent/cell/common/cell.h"
#include "agent/layer/host_ids.h"

/* In the format of /proc/PID/uid_map. */
struct id_map {
    char text[768];
};

/* For an instance with several users, whose range of host IDs begins at first_id. */
struct host_ids id_map_ids(const struct cell_spec *spec, uint32_t first_id);

/* An image's owner N is first_id + N, but the owner `own` is `shared`, unless that is 0. This is
 * also the map of the instance's user namespace. */
struct id_map id_map_of_image(uint32_t first_id, uint32_t own, uint32_t shared);
/* For an instance with one user, `id`: it swaps IDs with the volume's owner. Other IDs stay,
 * because nobody can write to a directory whose owner has no mapping. */
struct id_map id_map_of_owner(uint32_t owner, uint32_t id);
/* For an instance whose user N is first_id + N. Its own `user` is the volume's owner, and any other
 * user N is ID_RANGE_STORED + N on the disk. With first_id 0, the instance could name any host ID,
 * so only its users are mapped. */
struct id_map id_map_of_users(uint32_t owner, uint32_t first_id, uint32_t user);
/* Returns the map with the host's ID `shared` in place of `host`, or unchanged if `shared` is 0. */
struct id_map id_map_share(struct id_map map, uint32_t host, uint32_t shared);

/* Returns a user namespace with these maps, or -1 and errno. */
int id_map_open(const struct id_map *users, const struct id_map *groups);
/* Maps a mount that has never been attached. Sets errno on failure. */
bool id_map_apply(int namespace_fd, int tree);

#endif
