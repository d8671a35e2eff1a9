// served.py preloads this library into the server, to make its work repeatable and to mark what callgrind counts.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <stdarg.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

// The server limits some work by its duration, which valgrind and a busy machine would stretch. So each reading of
// the monotonic clock advances it by a nanosecond. It starts in the future, or waits for a deadline would end at once.
int clock_gettime(clockid_t clock, struct timespec *time) {
    static _Atomic long readings;
    if (clock != CLOCK_MONOTONIC) return syscall(SYS_clock_gettime, clock, time);
    long now = readings++;
    *time = (struct timespec){1000000000 + now / 1000000000, now % 1000000000};
    return 0;
}

// On that clock, a second never passes. This stops periodic work, such as the samples of the monitor.
int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left) {
    while (time->tv_sec > 0) pause();
    return syscall(SYS_clock_nanosleep, clock, flags, time, left) == 0 ? 0 : errno;
}

// A thread whose timeout ends would only read the clock and wait again, more often on a busy machine.
long syscall(long number, ...) {
    static long (*_Atomic real)(long, ...);
    if (!real) real = dlsym(RTLD_NEXT, "syscall");
    long words[6];
    va_list list;
    va_start(list, number);
    for (int at = 0; at < 6; at++) words[at] = va_arg(list, long);
    va_end(list);
    if (number == SYS_futex && (int)words[1] == FUTEX_WAIT_PRIVATE) words[3] = 0;
    return real(number, words[0], words[1], words[2], words[3], words[4], words[5]);
}

// With fixed seeds, hash tables have the same buckets in each run.
ssize_t getrandom(void *bytes, size_t len, unsigned flags) {
    static _Atomic int calls;
    memset(bytes, ++calls, len);
    return len;
}

// For each byte in the pipe `marks`, writes a profile of the instructions since the last one. Callgrind runs faster
// before the first byte.
static void *follow_marks(void *unused) {
    char mark;
    for (int marks = open("marks", O_RDWR); read(marks, &mark, 1) == 1;) {
        CALLGRIND_START_INSTRUMENTATION;
        CALLGRIND_DUMP_STATS;
    }
    return unused;
}

__attribute__((constructor)) static void start(void) {
    pthread_t thread;
    if (RUNNING_ON_VALGRIND) pthread_create(&thread, NULL, follow_marks, NULL);
}
