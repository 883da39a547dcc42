/* The command that writes a node's CDI file. Agents and skep-check name it as a fix. */
#ifndef AGENT_GPU_CDI_COMMAND_H
#define AGENT_GPU_CDI_COMMAND_H

#define GPU_CDI_COMMAND "nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml"

#endif
