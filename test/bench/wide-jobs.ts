/**
 * The jobs of `npm run bench -- wide`, as shell commands that run in this order. wide.ts sets their variables:
 *
 *   $SRC                 has `tree` (source files), `photos`, `huge` (one folder of small files) and `film`
 *   $OUT                 an empty folder for each command
 *   $MNT, $GOC           the mounts of dfs and gocryptfs
 *   $URL, $DAV, $RSYNC   the servers of dfs (HTTP and WebDAV) and of rsync
 *   $NGINX, $WWW         the address and the folder of nginx
 *   $COUNT               the number of requests in the jobs that make many
 */

export interface Job {
  name: string
  dfs: string
  /** The peer's name and command, or the aim in seconds for a job that has no peer. */
  peer: [name: string, command: string] | number
  /** The peer encrypts and syncs to disk too, so the aim is half of its time instead of twice. */
  isEqual?: true
  /** Untimed. */
  before?: string
  /** It changes nothing, so it is run several times. */
  isRepeatable?: true
  needsSecondDevice?: true
}

const CURL = 'curl -fsS -H "Authorization: Bearer $DFS_TOKEN"'
const toGocryptfs = (command: string): Pick<Job, 'peer' | 'isEqual'> => ({
  peer: ['gocryptfs', `${command} && sync -f $GOC`],
  isEqual: true,
})
const onMounts = (name: string, command: (mount: string) => string): Job => ({
  name,
  dfs: `${command('$MNT')} && sync -f $MNT`,
  ...toGocryptfs(command('$GOC')),
})
const overHttp = (name: string, args: (base: string) => string, isRepeatable = true): Job => ({
  name,
  dfs: `${CURL} ${args('$URL/files')} > /dev/null`,
  peer: ['nginx', `${CURL} ${args('$NGINX')} > /dev/null${isRepeatable ? '' : ' && sync -f $WWW'}`],
  ...(isRepeatable && { isRepeatable }),
})
const restic = (name: string, dfs: string, peer: string): Job => ({
  name,
  dfs,
  peer: ['restic', `restic -q ${peer}`],
  isEqual: true,
})
const alone = (name: string, dfs: string, aimS = 0.3): Job => ({ name, dfs, peer: aimS, isRepeatable: true })
const library = (code: string): string =>
  `node --input-type=module -e "const drive = await (await import('$LIBRARY')).connect(); ${code}; await drive.close()"`

export const JOBS: Job[] = [
  { name: 'put -r, source tree', dfs: 'dfs put -r $SRC/tree /tree', ...toGocryptfs('cp -a $SRC/tree $GOC') },
  {
    name: 'put -r onto the same tree',
    before: 'find $SRC/tree -type f -exec truncate -s +1 {} +',
    dfs: 'dfs put -r $SRC/tree /',
    ...toGocryptfs('cp -a $SRC/tree $GOC'),
  },
  { name: 'put -r, photos', dfs: 'dfs put -r $SRC/photos /photos', ...toGocryptfs('cp -a $SRC/photos $GOC') },
  { name: 'put, one large file', dfs: 'dfs put $SRC/film /film', ...toGocryptfs('cp $SRC/film $GOC') },
  { name: 'put -r, huge folder', dfs: 'dfs put -r $SRC/huge /huge', ...toGocryptfs('cp -a $SRC/huge $GOC') },
  {
    name: 'put --update without changes, huge folder',
    dfs: 'dfs put -r --update $SRC/huge /',
    peer: ['rsync', 'rsync -a $SRC/huge $WWW'],
    isRepeatable: true,
  },
  { name: 'get -r, source tree', dfs: 'dfs get -r /tree $OUT', ...toGocryptfs('cp -a $GOC/tree $OUT') },
  { name: 'get -r, photos', dfs: 'dfs get -r /photos $OUT', ...toGocryptfs('cp -a $GOC/photos $OUT') },
  {
    name: 'put -r --node',
    dfs: 'dfs --node $URL put -r $SRC/tree /remote',
    peer: ['rsync', 'rsync -a $SRC/tree $RSYNC'],
  },
  { name: 'get -r --node', dfs: 'dfs --node $URL get -r /tree $OUT', peer: ['rsync', 'rsync -a $RSYNC/tree $OUT'] },
  {
    name: 'adopt, photos',
    before: 'cp -a $SRC/photos $HOME/Pictures && cp -a $SRC/photos $HOME/Others',
    dfs: 'dfs adopt --yes --force $HOME/Pictures',
    ...toGocryptfs('mv $HOME/Others $GOC'),
  },
  onMounts('rsync -a without changes, mount', (mount) => `rsync -a $SRC/tree ${mount}`),
  onMounts('ls -l, huge folder, mount', (mount) => `ls -l ${mount}/huge`),
  onMounts('grep -r, mount', (mount) => `grep -rc the ${mount}/tree`),
  alone('status', 'dfs status'),
  alone('cat', 'dfs cat /huge/1'),
  { name: 'ls, huge folder', dfs: 'dfs ls /huge', peer: ['rclone', 'rclone lsf $SRC/huge'], isRepeatable: true },
  alone('log -n 20, huge folder', 'dfs log -n 20 /huge'),
  alone('log -r -n 20', 'dfs log -r -n 20 /'),
  alone('changes', 'dfs changes', 1),
  alone('HTTP: first page of the huge folder', `${CURL} "$URL/files/huge?locality=true"`),
  alone(
    'S3: listing with a prefix, after a write',
    'mktemp -p $MNT/huge && curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 -u $S3_KEY ' +
      '-H x-amz-content-sha256:UNSIGNED-PAYLOAD "$S3/huge?list-type=2&prefix=123"',
  ),
  {
    name: 'WebDAV: listing of the huge folder',
    dfs: 'curl -fsS -u any:$DFS_TOKEN -X PROPFIND -H Depth:1 $DAV/huge/',
    peer: ['rclone', 'curl -fsS -X PROPFIND -H Depth:1 $RCLONE_DAV/huge/'],
  },
  overHttp('HTTP: small downloads', (base) => `"${base}/huge/[1-$COUNT]"`),
  overHttp('HTTP: range requests', (base) => `-r 3000000-3032767 "${base}/film?v=[1-$COUNT]"`),
  overHttp('HTTP: one large download', (base) => `${base}/film`),
  overHttp('HTTP: small uploads', (base) => `-T "$SRC/huge/[1-$COUNT]" ${base}/photos/`, false),
  {
    name: 'library: small writes',
    dfs: library(`for (let n = 0; n < $COUNT; n++) await drive.fs.writeFile('/photos/note' + n, 'text')`),
    ...toGocryptfs(`node -e "for (let n = 0; n < $COUNT; n++) fs.writeFileSync('$GOC/photos/note' + n, 'text')"`),
  },
  {
    ...restic('backup, first', 'dfs backup run', 'backup $SRC'),
    before: 'dfs backup add disk $HOME/backup --every never && restic -q init',
  },
  {
    ...restic('backup of one new file', 'dfs backup run', 'backup $SRC'),
    before: 'echo new | tee $MNT/huge/new $SRC/huge/new',
  },
  restic('backup check --data', 'dfs backup check --data disk', 'check --read-data'),
  { name: 'snapshot', dfs: 'dfs snapshot create one', peer: ['cp -al', 'cp -al $SRC $OUT'] },
  onMounts('rm -r, huge folder, mount', (mount) => `rm -r ${mount}/huge`),
  alone('trash', 'dfs trash', 1),
  restic('restore, huge folder', 'dfs restore /huge', 'restore latest --target $OUT --include $SRC/huge'),
  { ...alone('sync --wait after a small write', 'date > $MNT/now && dfs sync --wait'), needsSecondDevice: true },
]
