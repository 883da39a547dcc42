/* The function that `skep exercise` deploys for its load. */
#ifndef PROTO_PROBE_H
#define PROTO_PROBE_H

#define PROBE_NAMESPACE "exercises"
#define PROBE_FUNCTION PROBE_NAMESPACE "/once"

#endif
