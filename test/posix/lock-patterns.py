"""Uses locks as programs commonly do, from several processes, and prints what they observe.

Arguments: one or more folders that show the same files. The processes are spread over them.
"""
import errno, fcntl, os, signal, struct, sys, time

FOLDERS = sys.argv[1:]
WORKERS, ROUNDS = 4, 5


def ranged(fd, command, kind, start=0, length=0):
    answer = fcntl.fcntl(fd, command, struct.pack('hhqqi4x', kind, os.SEEK_SET, start, length, 0))
    return struct.unpack('hhqqi4x', answer)


def outcome(call):
    try:
        call()
        return 'ok'
    except OSError as error:
        return errno.errorcode[error.errno]


def child(work):
    pid = os.fork()
    if pid == 0:
        try:
            os._exit(work() or 0)
        finally:
            os._exit(99)
    return pid


def status(pid):
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def opened(folder, name):
    return os.open(f'{folder}/{name}', os.O_RDWR | os.O_CREAT)


def locker(take):
    def lock(folder, name):
        fd = opened(folder, name)
        take(fd)
        return lambda: os.close(fd)
    return lock


def removed_after_use(folder, name):
    while True:
        fd = opened(folder, name)
        fcntl.flock(fd, fcntl.LOCK_EX)
        try:
            if os.stat(f'{folder}/{name}').st_ino == os.fstat(fd).st_ino:
                return lambda: (os.unlink(f'{folder}/{name}'), os.close(fd))
        except FileNotFoundError:
            pass
        os.close(fd)


def count(name, lock):
    def work(folder):
        signal.signal(signal.SIGALRM, lambda *_: None)
        signal.setitimer(signal.ITIMER_REAL, 0.007, 0.007)
        for _ in range(ROUNDS):
            unlock = lock(folder, f'{name}.lock')
            fd = opened(folder, f'{name}.count')
            os.pwrite(fd, b'%4d' % (int(os.pread(fd, 4, 0) or 0) + 1), 0)
            os.close(fd)
            unlock()
    # Devices that create the lock file at the same moment would lock two files.
    os.close(opened(FOLDERS[0], f'{name}.lock'))
    while not all(os.path.exists(f'{folder}/{name}.lock') for folder in FOLDERS):
        time.sleep(0.01)
    pids = [child(lambda: work(FOLDERS[i % len(FOLDERS)])) for i in range(WORKERS)]
    codes = [status(pid) for pid in pids]
    unlock = lock(FOLDERS[0], f'{name}.lock')
    with open(f'{FOLDERS[0]}/{name}.count') as counted:
        print(name, codes, counted.read().strip())
    unlock()


count('flock', locker(lambda fd: fcntl.flock(fd, fcntl.LOCK_EX)))
count('posix', locker(lambda fd: fcntl.lockf(fd, fcntl.LOCK_EX)))
count('ofd', locker(lambda fd: ranged(fd, fcntl.F_OFD_SETLKW, fcntl.F_WRLCK)))
count('removed', removed_after_use)

here = FOLDERS[0]
one, other = opened(here, 'f'), opened(here, 'f')
ranged(one, fcntl.F_OFD_SETLK, fcntl.F_RDLCK, 100, 1)
os.close(opened(here, 'f'))
print('an OFD lock outlives other descriptors:', outcome(lambda: ranged(other, fcntl.F_OFD_SETLK, fcntl.F_WRLCK)))
os.close(one)
print('and ends with its own:', outcome(lambda: ranged(other, fcntl.F_OFD_SETLKW, fcntl.F_WRLCK)))
os.close(other)

fd = os.open(f'{here}/f', os.O_WRONLY)
ranged(fd, fcntl.F_SETLK, fcntl.F_WRLCK, 0, 1)
parent = os.getpid()
print('F_GETLK names the holder:', status(child(lambda: ranged(fd, fcntl.F_GETLK, fcntl.F_WRLCK)[4] != parent)))
copy = os.dup(fd)
os.close(fd)
print('any close ends a POSIX lock:', status(child(lambda: outcome(lambda: ranged(copy, fcntl.F_SETLK, fcntl.F_WRLCK)) != 'ok')))


def cross(mine, theirs):
    ranged(copy, fcntl.F_SETLK, fcntl.F_WRLCK, mine, 1)
    os.write(ready[mine][1], b'.')
    os.read(ready[theirs][0], 1)
    return outcome(lambda: ranged(copy, fcntl.F_SETLKW, fcntl.F_WRLCK, theirs, 1)) != 'ok'


ready = [os.pipe(), os.pipe()]
print('one side of a deadlock is told:', sorted(map(status, [child(lambda: cross(0, 1)), child(lambda: cross(1, 0))])))

ranged(copy, fcntl.F_SETLK, fcntl.F_WRLCK)
waiter = child(lambda: fcntl.lockf(copy, fcntl.LOCK_EX))
time.sleep(0.05)
os.kill(waiter, signal.SIGKILL)
print('a waiter can be killed:', status(waiter))
