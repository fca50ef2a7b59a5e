/* With LD_PRELOAD, each sync of a process takes at least SYNC_NS, as on a network volume. */

#include <errno.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static constexpr long NS_PER_S = 1'000'000'000;

static int sync_slowly(long system_call, int file) {
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    end.tv_sec += (end.tv_nsec + SYNC_NS) / NS_PER_S;
    end.tv_nsec = (end.tv_nsec + SYNC_NS) % NS_PER_S;
    int result = syscall(system_call, file);
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, nullptr) == EINTR) {
    }
    return result;
}

int fsync(int file) { return sync_slowly(SYS_fsync, file); }

int fdatasync(int file) { return sync_slowly(SYS_fdatasync, file); }
