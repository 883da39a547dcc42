/* The command that writes a node's CDI file. Agents and skep-check name it as a fix. */
#ifndef PROTO_GPU_CDI_H
#define PROTO_GPU_CDI_H

#define GPU_CDI_COMMAND "nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml"

#endif
