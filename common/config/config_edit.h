/* A configuration that people have edited and to which a program gives new values: joining again
 * changes certificates and addresses, and must not take the rest away. Only the lines of a key
 * whose value differs are replaced; comments, order, and keys that this build does not know stay.
 *
 *     config_edit_open -> config_edit_put ... -> config_edit_write -> config_edit_close
 *
 * Thread: the owner's; open and write block on the disk. */
#ifndef COMMON_CONFIG_CONFIG_EDIT_H
#define COMMON_CONFIG_CONFIG_EDIT_H

#include "common/buffer.h"
#include "common/formats/yamldoc.h"
#include "common/status.h"

struct config_edit;

/* Reads the file; one that is not there is an empty one. INVALID for a text that is not one key
 * after the other, each on a line of its own; and errors of yamldoc_open. */
struct status config_edit_open(struct config_edit **out, const char *path, struct errmsg *msg);
/* The same for another host's file, which config_edit_write must not get. */
struct status config_edit_parse(struct config_edit **out, const char *name, struct bytes text,
                                struct errmsg *msg);
/* The text as it is now. Borrowed until the next change. */
const struct yamldoc *config_edit_doc(const struct config_edit *e);
void config_edit_close(struct config_edit *e);

/* The text at a path such as "seal.cluster_key"; "" when there is none. Borrowed until the next
 * change. */
const char *config_edit_get(const struct config_edit *e, const char *path);

/* Gives a key at the top its value, a YAML text on one line; nothing changes when it has that value
 * already, in whatever order lists are. INVALID, NOMEM. */
struct status config_edit_put(struct config_edit *e, const char *key, const char *value,
                              struct errmsg *msg);

/* Puts each key of the mapping. Mappings are merged, and all other values are replaced. */
struct status config_edit_merge(struct config_edit *e, const struct yamlnode *map,
                                struct errmsg *msg);

bool config_edit_changed(const struct config_edit *e);
/* The keys at the top that have changed, with commas. */
struct bytes config_edit_changed_keys(const struct config_edit *e);

/* Writes the file whole or not at all; one that was there keeps its owner and mode. Nothing is
 * written when nothing has changed. DENIED, IO and others of errno. */
struct status config_edit_write(const struct config_edit *e, struct errmsg *msg);

/* Prints what became of a file that was there, on one line: "kept FILE; changed: cert, key".
 * Nothing for a new one. */
void config_edit_tell(const struct config_edit *e);

#endif
