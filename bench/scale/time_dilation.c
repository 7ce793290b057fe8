// An LD_PRELOAD library that slows a process's monotonic clocks, and stretches its timeouts, by the factor
// DILATION. The dilated time is the real time divided by DILATION, so all processes agree on it. The wall
// clock, the CPU-time clocks and TCP's retransmission timers are unchanged.
//
// libfaketime is not enough, because the engine bypasses libc: it finds the vDSO's clock by itself, and makes
// system calls directly.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/futex.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#ifndef __x86_64__
#error "time dilation requires x86-64"
#endif

#define NS_PER_S 1000000000L
// Larger values are wall-clock deadlines, or mean "never".
#define MONOTONIC_S_MAX 1000000000L
// As the unused sixth argument, marks a system call whose times are already stretched.
#define STRETCHED 0x74696d65

// The libc function that this library overrides.
#define NEXT(name) ({ static __typeof__(name) *next; next ? next : (next = dlsym(RTLD_NEXT, #name)); })
// A temporary copy of a timeout or deadline in real time, or NULL.
#define REAL(time) ((time) ? (struct timespec[]){stretch(*(time))} : NULL)

static struct timespec stretch(struct timespec time) {
    if (time.tv_sec >= MONOTONIC_S_MAX) return time;
    long ns = time.tv_nsec * DILATION;
    return (struct timespec){time.tv_sec * DILATION + ns / NS_PER_S, ns % NS_PER_S};
}

static struct timeval stretch_us(struct timeval time) {
    struct timespec real = stretch((struct timespec){time.tv_sec, time.tv_usec * 1000});
    return (struct timeval){real.tv_sec, real.tv_nsec / 1000};
}

static int stretch_int(int time) {
    return time <= 0 ? time : time > INT_MAX / DILATION ? INT_MAX : time * DILATION;
}

static int read_clock(clockid_t clock, struct timespec *time) {
    int result = NEXT(clock_gettime)(clock, time);
    if (result == 0 && (clock == CLOCK_MONOTONIC || clock == CLOCK_BOOTTIME)) {
        long ns = (time->tv_sec * NS_PER_S + time->tv_nsec) / DILATION;
        *time = (struct timespec){ns / NS_PER_S, ns % NS_PER_S};
    }
    return result;
}

int clock_gettime(clockid_t clock, struct timespec *time) { return read_clock(clock, time); }

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left) {
    return NEXT(clock_nanosleep)(clock, flags, REAL(time), left);
}

int epoll_wait(int epoll, struct epoll_event *events, int count, int timeout_ms) {
    return NEXT(epoll_wait)(epoll, events, count, stretch_int(timeout_ms));
}

int poll(struct pollfd *files, nfds_t count, int timeout_ms) {
    return NEXT(poll)(files, count, stretch_int(timeout_ms));
}

int select(int count, fd_set *read, fd_set *write, fd_set *error, struct timeval *timeout) {
    return NEXT(select)(count, read, write, error, timeout ? (struct timeval[]){stretch_us(*timeout)} : NULL);
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *time) {
    return NEXT(pthread_cond_timedwait)(condition, mutex, (struct timespec[]){stretch(*time)});
}

int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *time) {
    return NEXT(sem_clockwait)(semaphore, clock, (struct timespec[]){stretch(*time)});
}

// Rust's standard library waits on futexes through this function.
long syscall(long number, ...) {
    long args[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) args[index] = va_arg(list, long);
    va_end(list);
    struct timespec deadline;
    if (number == SYS_futex && ((int)args[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET && args[3]) {
        deadline = stretch(*(struct timespec *)args[3]);
        args[3] = (long)&deadline;
    }
    return NEXT(syscall)(number, args[0], args[1], args[2], args[3], args[4], args[5]);
}

// Repeats a trapped `timerfd_settime` or `setsockopt` with stretched times.
static void handle_trap(int signal, siginfo_t *info, void *context) {
    greg_t *registers = ((ucontext_t *)context)->uc_mcontext.gregs;
    long second = registers[REG_RSI], third = registers[REG_RDX], fourth = registers[REG_R10];
    struct itimerspec timer;
    struct timeval timeout;
    int seconds, saved_errno = errno;
    if (info->si_syscall == SYS_timerfd_settime) {
        struct itimerspec *dilated = (struct itimerspec *)third;
        timer = (struct itimerspec){stretch(dilated->it_interval), stretch(dilated->it_value)};
        third = (long)&timer;
    } else if (second == SOL_SOCKET && (third == SO_RCVTIMEO || third == SO_SNDTIMEO)) {
        timeout = stretch_us(*(struct timeval *)fourth);
        fourth = (long)&timeout;
    } else if (second == IPPROTO_TCP && (third == TCP_KEEPIDLE || third == TCP_KEEPINTVL)) {
        seconds = stretch_int(*(int *)fourth);
        fourth = (long)&seconds;
    }
    long result = syscall(info->si_syscall, registers[REG_RDI], second, third, fourth, registers[REG_R8], STRETCHED);
    registers[REG_RAX] = result < 0 ? -errno : result;
    errno = saved_errno;
}

static void require(int is_done, const char *step) {
    if (is_done) return;
    fprintf(stderr, "time dilation: cannot %s: %s\n", step, strerror(errno));
    _exit(2);
}

static void trap_direct_system_calls(void) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_timerfd_settime, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_setsockopt, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[5])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, STRETCHED, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
    struct sigaction action = {.sa_sigaction = handle_trap, .sa_flags = SA_SIGINFO | SA_NODEFER};
    require(sigaction(SIGSYS, &action, NULL) == 0, "handle SIGSYS");
    require(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0, "set no_new_privs");
    require(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0, "install a seccomp filter");
}

static void overwrite(void *address, const void *bytes, size_t count) {
    int memory = open("/proc/self/mem", O_WRONLY);
    require(pwrite(memory, bytes, count, (off_t)address) > 0, "write to this process's vDSO");
    close(memory);
}

// Redirects the clock's symbol in this process's copy of the vDSO. libc has already resolved the original.
static void redirect_vdso_clock(void) {
    char *base = (char *)getauxval(AT_SYSINFO_EHDR);
    Elf64_Shdr *sections = (Elf64_Shdr *)(base + ((Elf64_Ehdr *)base)->e_shoff), *table = sections, *note = sections;
    while (table->sh_type != SHT_DYNSYM) table++;
    while (note->sh_type != SHT_NOTE) note++;
    Elf64_Sym *symbol = (Elf64_Sym *)(base + table->sh_offset);
    while (strcmp(base + sections[table->sh_link].sh_offset + symbol->st_name, "__vdso_clock_gettime")) symbol++;
    // A symbol must lie within the vDSO, so a jump to `read_clock` replaces the unused notes.
    struct __attribute__((packed)) { char code[6]; void *target; } jump = {{0xff, 0x25}, read_clock};  // jmp *0(%rip)
    overwrite(base + note->sh_offset, &jump, sizeof jump);
    overwrite(&symbol->st_value, &note->sh_addr, sizeof symbol->st_value);
}

__attribute__((constructor)) static void start(void) {
    redirect_vdso_clock();
    trap_direct_system_calls();
}
