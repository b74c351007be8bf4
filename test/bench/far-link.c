/*
 * A long link between two network namespaces, for kernels without netem:
 *
 *   far-link NAMESPACE NAMESPACE ROUND_TRIP_MS BYTES_PER_SECOND
 *
 * It creates the device tun0 in both, and passes IPv4 packets between them, late and at that rate. The rate counts the
 * payload of TCP and UDP. Packets that would wait longer than QUEUE_S are dropped, as in a router.
 *
 * It prints the payload bytes that have passed in both directions once it is ready, and again for each byte on its
 * standard input. It exits when that ends.
 */
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <netinet/in.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#define MTU 1500
#define SLOTS 32768
#define QUEUE_S 0.25
/* Packets are delivered in batches, which saves wake-ups. */
#define MIN_SLEEP_S 0.0003

struct packet { double due; ssize_t length; unsigned char bytes[MTU]; };
struct direction { int from, to; unsigned head, tail; double free_at; struct packet queue[SLOTS]; };

static struct direction directions[2];
static double delay, rate;
static unsigned long long passed;

static void die(const char *what) { perror(what); exit(1); }

static double now(void)
{
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static int tun_in(const char *namespace)
{
	int fd = open(namespace, O_RDONLY);
	if (fd < 0 || setns(fd, CLONE_NEWNET) < 0) die(namespace);
	struct ifreq request = { .ifr_name = "tun0", .ifr_flags = IFF_TUN | IFF_NO_PI };
	int tun = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
	if (tun < 0 || ioctl(tun, TUNSETIFF, &request) < 0) die("/dev/net/tun");
	return tun;
}

static ssize_t payload_of(const struct packet *p)
{
	int ip = (p->bytes[0] & 15) * 4;
	return p->length - ip - (p->bytes[9] == IPPROTO_TCP ? (p->bytes[ip + 12] >> 4) * 4 : 8);
}

static void receive(struct direction *d)
{
	for (;;) {
		struct packet *p = &d->queue[d->tail % SLOTS];
		if ((p->length = read(d->from, p->bytes, MTU)) <= 0) return;
		double t = now();
		if (p->bytes[0] >> 4 != 4 || d->free_at > t + QUEUE_S || d->tail - d->head == SLOTS - 1) continue;
		d->free_at = (d->free_at > t ? d->free_at : t) + (double)payload_of(p) / rate;
		p->due = d->free_at + delay;
		passed += (unsigned long long)payload_of(p);
		d->tail++;
	}
}

/* Returns the seconds until the next packet is due. */
static double deliver(struct direction *d)
{
	for (; d->head != d->tail; d->head++) {
		struct packet *p = &d->queue[d->head % SLOTS];
		double left = p->due - now();
		if (left > 0) return left;
		if (write(d->to, p->bytes, (size_t)p->length) < 0) perror("write");
	}
	return 0.9;
}

int main(int argc, char **argv)
{
	if (argc != 5) return 2;
	directions[0].from = directions[1].to = tun_in(argv[1]);
	directions[1].from = directions[0].to = tun_in(argv[2]);
	delay = atof(argv[3]) / 2000;
	rate = atof(argv[4]);
	setlinebuf(stdout);
	puts("0");
	struct pollfd fds[] = { { directions[0].from, POLLIN, 0 }, { directions[1].from, POLLIN, 0 }, { 0, POLLIN, 0 } };
	for (;;) {
		double one = deliver(&directions[0]), other = deliver(&directions[1]), wait = one < other ? one : other;
		struct timespec timeout = { 0, (long)((wait > MIN_SLEEP_S ? wait : MIN_SLEEP_S) * 1e9) };
		if (ppoll(fds, 3, &timeout, NULL) < 0) die("ppoll");
		for (int i = 0; i < 2; i++) if (fds[i].revents) receive(&directions[i]);
		if (!fds[2].revents) continue;
		char byte;
		if (read(0, &byte, 1) <= 0) return 0;
		printf("%llu\n", passed);
	}
}
