/** One day of light use. It depends only on the number of the day, so every run does the same. */
import type { MountedDevice } from '../../helpers/mounted-devices.js'

export const IMAGE_MIB = 32
export const ROWS_PER_DAY = 100

/** Writes 100 pages of a disk image. Four in five go to its 400 busy pages. */
const IMAGE_WRITES = `use IO::Handle; srand($ARGV[0]); open(my $f, "+<", "disk.img") or die $!;
for (1..100) {
  sysseek($f, 4096 * (rand() < 0.8 ? int(rand(400)) * 19 : int(rand(${IMAGE_MIB * 256}))), 0);
  syswrite($f, pack("N*", map { int(rand(2**32)) } 1..1024)) == 4096 or die $!;
}
$f->sync or die $!`

const GIT = 'git -C project -c user.name=a -c user.email=a@example.org -c gc.auto=0'

export async function setUp(device: MountedDevice): Promise<void> {
  await device.sh(`head -c ${IMAGE_MIB}M /dev/urandom >disk.img; mkdir notes project; ${GIT} init -q
    sqlite3 messages.db 'pragma journal_mode = wal; create table message(id integer primary key, guid text unique, body text)'`)
}

export async function live(device: MountedDevice, day: number): Promise<void> {
  const sql = `with recursive n(i) as (select 1 union all select i + 1 from n where i < ${ROWS_PER_DAY})
      insert into message(guid, body) select hex(randomblob(16)), hex(randomblob(100)) from n;
    update message set body = hex(randomblob(100)) where id in (select id from message order by random() limit 10)`
  await device.sh(`sqlite3 messages.db '${sql}'
    perl -e '${IMAGE_WRITES}' ${day}
    for line in 1 2 3 4 5 6; do echo "day ${day}, line $line" >>events.log; sync events.log; done
    for save in 1 2; do seq ${day + 500} >draft.tmp; echo $save >>draft.tmp; mv draft.tmp draft.txt; done
    seq ${day} ${day + 200} >notes/${day}.md
    mkdir -p work/${day}; head -c 20000 /dev/urandom >work/${day}/scratch; rm -rf work/${day - 7}
    ${day % 2 === 0 ? `seq ${day} ${day + 300} >project/${day % 20}.c; ${GIT} add .; ${GIT} commit -qm 'Day ${day}'` : ''}
    ${day % 60 === 0 ? `${GIT} gc -q` : ''}`)
}

/** Throws if a program finds its files damaged. Returns a checksum of all files. */
export async function verify(device: MountedDevice, days: number): Promise<string> {
  const found = await device.sh(`sqlite3 messages.db 'pragma integrity_check; select count(*) from message'
    ${GIT} fsck --no-dangling --no-progress; wc -l <events.log; ls notes | wc -l`)
  const expected = ['ok', days * ROWS_PER_DAY, days * 6, days].join('\n')
  if (found !== expected) throw new Error(`expected\n${expected}\nbut found\n${found}`)
  return device.sh('find . -type f ! -path "./.dfs/*" -print0 | sort -z | xargs -0 sha256sum | sha256sum')
}
