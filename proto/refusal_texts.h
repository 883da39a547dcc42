/* Parts of the replicated state's refusals that other programs search for, because an applied
 * command yields only a status and a message. They are part of the protocol: never reword them.
 *
 * Thread: any; no state. */
#ifndef PROTO_REFUSAL_TEXTS_H
#define PROTO_REFUSAL_TEXTS_H

#define REFUSED_STALE_INDEX " was changed at index " /* with CONFLICT */
#define REFUSED_EXERCISES "exercises.allowed"        /* with DENIED */

#endif
