/* The kinds of data that a node stores on its disk. The numbers travel in StoredItem. */
#ifndef PROTO_STORED_KIND_H
#define PROTO_STORED_KIND_H

enum stored_kind { STORED_CODE, STORED_IMAGE, STORED_SNAPSHOT, STORED_VOLUME, STORED_KINDS };

enum { STORED_ITEMS_MAX = 64 }; /* In one message; the receiver ignores the rest. */

#endif
