/* Preloaded into nodes. While the file $SLOW_SYNCS holds "MILLISECONDS PATH", each sync of a file
 * whose path begins with PATH waits so long, or until that file is gone. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void delay(int fd) {
    const char *name = getenv("SLOW_SYNCS");
    FILE *fault = name ? fopen(name, "r") : NULL;
    if (!fault) return;
    char prefix[4096], link[64], path[4096] = "";
    long ms;
    int fields = fscanf(fault, "%ld %4095s", &ms, prefix);
    fclose(fault);
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (fields != 2 || readlink(link, path, sizeof path - 1) < 0) return;
    if (strncmp(path, prefix, strlen(prefix))) return;
    for (; ms > 0 && !access(name, F_OK); ms -= 50) usleep(50 * 1000);
}

int fsync(int fd) { return delay(fd), syscall(SYS_fsync, fd); }
int fdatasync(int fd) { return delay(fd), syscall(SYS_fdatasync, fd); }
