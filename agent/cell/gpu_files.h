/* Copies the files of the host's /proc and /sys that CUDA, NVML, NCCL and UCX read, for a cell with
 * GPUs. The cell gets none of the host's directories, so it finds only what the lists here name.
 * Its boot ID and its network interfaces are its own.
 *
 * Thread: process 1, as the cell's user, while the host's root is still the root. */
#ifndef AGENT_CELL_GPU_FILES_H
#define AGENT_CELL_GPU_FILES_H

/* /sys/NAME becomes NAME in sys_fd, and /proc/NAME becomes PARENT/proc/NAME there. A file that is
 * missing or unreadable is left out. Returns 0 or an errno. */
int gpu_files_copy(int sys_fd, const char *parent);

#endif
