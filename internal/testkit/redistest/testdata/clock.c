// Preloaded into redis-server: its time of day is ahead by as many seconds as
// the file that CLOCK_AHEAD names says.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static volatile long *ahead;

__attribute__((constructor)) static void begin(void) {
	const char *path = getenv("CLOCK_AHEAD");
	int file = path ? open(path, O_RDONLY) : -1;
	if (file < 0) abort();
	void *at = mmap(0, sizeof *ahead, PROT_READ, MAP_SHARED, file, 0);
	if (at == MAP_FAILED) abort();
	ahead = at;
	close(file);
}

int gettimeofday(struct timeval *restrict tv, void *restrict zone) {
	struct timespec now;
	(void)zone;
	if (clock_gettime(CLOCK_REALTIME, &now)) return -1;
	tv->tv_sec = now.tv_sec + (ahead ? *ahead : 0);
	tv->tv_usec = now.tv_nsec / 1000;
	return 0;
}
