/** Real S3 clients against the gateway. */
import test from 'brittle'
import { mkdirSync, writeFileSync } from 'node:fs'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { readFile } from '../../lib/client/whole-file.js'
import { namesIn } from '../helpers/http.js'
import { longTest } from '../helpers/long-test.js'
import { lacks } from '../helpers/programs.js'
import { must, run } from '../helpers/run.js'
import { s3Node, type S3Node } from '../helpers/s3-gateway.js'
import { scratchDir } from '../helpers/scratch.js'

/** Prepares a folder of files to upload, and the environment variables for the clients. */
async function prepare(
  t: Parameters<typeof s3Node>[0],
): Promise<{ node: S3Node; dir: string; env: NodeJS.ProcessEnv; url: string }> {
  const node = await s3Node(t)
  const dir = scratchDir(t)
  mkdirSync(join(dir, 'src/d'), { recursive: true })
  for (const [name, size] of [
    ['big', 11_000_000],
    ['empty', 0],
    ['d/a +ü&.txt', 5000],
    ['d/b', 1],
  ] as const)
    writeFileSync(join(dir, 'src', name), randomBytes(size))
  const url = `http://${node.server.address}`
  const { PATH } = process.env
  const env = {
    PATH,
    HOME: dir,
    LANG: 'C.UTF-8',
    AWS_ACCESS_KEY_ID: node.keys.accessKeyId,
    AWS_SECRET_ACCESS_KEY: node.keys.secretAccessKey,
    AWS_DEFAULT_REGION: 'us-east-1',
    AWS_EC2_METADATA_DISABLED: 'true',
    RCLONE_CONFIG: '/dev/null',
    RCLONE_CONFIG_S3_TYPE: 's3',
    RCLONE_CONFIG_S3_PROVIDER: 'Other',
    RCLONE_CONFIG_S3_ENDPOINT: url,
    RCLONE_CONFIG_S3_ENV_AUTH: 'true',
    RESTIC_PASSWORD: 'x',
  }
  return { node, dir, env, url }
}

longTest('aws', { skip: lacks('aws') }, async (t) => {
  const { node, dir, env, url } = await prepare(t)
  const aws = (...args: string[]): Promise<string> => must('aws', ['--endpoint-url', url, ...args], { cwd: dir, env })
  await aws('s3', 'mb', 's3://bucket')
  await aws('s3', 'sync', 'src', 's3://bucket/copy')
  t.alike(await namesIn(node, '/bucket/copy'), ['big', 'd', 'empty'])
  await aws('s3', 'sync', 's3://bucket/copy', 'back')
  await must('diff', ['-r', 'src', 'back'], { cwd: dir })
  await aws('s3', 'rb', '--force', 's3://bucket')
  t.alike(await namesIn(node), [])
  t.alike(node.faults, [])
})

test('rclone', { skip: lacks('rclone') }, async (t) => {
  const { node, dir, env } = await prepare(t)
  const rclone = (...args: string[]): ReturnType<typeof run> => run('rclone', args, { cwd: dir, env })
  t.is((await rclone('copy', 'src', 's3:bucket', '--s3-upload-cutoff', '6M')).code, 0)
  const { stderr } = await rclone('check', 'src', 's3:bucket')
  t.ok(/ 0 differences found/.test(stderr) && /4 matching files/.test(stderr), stderr)
  t.ok((await rclone('lsf', '-R', 's3:bucket')).stdout.includes('d/a +ü&.txt'))
  t.is((await rclone('purge', 's3:bucket')).code, 0)
  t.alike(await namesIn(node), [])
  t.alike(node.faults, [])
})

longTest('restic', { skip: lacks('restic') }, async (t) => {
  const { node, dir, env, url } = await prepare(t)
  const restic = (...args: string[]): Promise<string> =>
    must('restic', ['--no-cache', '-r', `s3:${url}/backup/of/it`, ...args], { cwd: dir, env })
  await restic('init')
  await restic('backup', 'src')
  await restic('check', '--read-data')
  await restic('restore', 'latest', '--target', 'back')
  await must('diff', ['-r', 'src', 'back/src'], { cwd: dir })
  t.alike(node.faults, [])
})

longTest('s3cmd', { skip: lacks('s3cmd') }, async (t) => {
  const { node, dir, env } = await prepare(t)
  const { address } = node.server
  writeFileSync(
    join(dir, 'config'),
    `[default]\naccess_key = ${node.keys.accessKeyId}\nsecret_key = ${node.keys.secretAccessKey}\nhost_base = ${address}\nhost_bucket = ${address}\nuse_https = False\nmultipart_chunk_size_mb = 5\n`,
  )
  const s3cmd = (...args: string[]): Promise<string> =>
    must('s3cmd', ['-c', 'config', '--no-progress', ...args], { cwd: dir, env })
  await s3cmd('mb', 's3://bucket')
  await s3cmd('sync', 'src/', 's3://bucket/')
  t.absent((await s3cmd('sync', 'src/', 's3://bucket/')).includes('upload'), 'nothing differs')
  await s3cmd('get', 's3://bucket/big', 'back')
  await must('cmp', ['src/big', 'back'], { cwd: dir })
  await s3cmd('rb', '--recursive', '--force', 's3://bucket')
  t.alike(await namesIn(node), [])
  t.alike(node.faults, [])
})

const BOTO = `
import boto3, sys
from botocore.exceptions import ClientError
s3 = boto3.client('s3', endpoint_url=sys.argv[1])
s3.create_bucket(Bucket='bucket')
s3.upload_file('src/big', 'bucket', 'a/big', ExtraArgs={'Metadata': {'color': 'blue'}})
s3.put_object(Bucket='bucket', Key='a/\\u00fc +&', Body=b'x', ChecksumAlgorithm='SHA256')
assert [o['Key'] for o in s3.list_objects_v2(Bucket='bucket', Prefix='a/')['Contents']] == ['a/big', 'a/\\u00fc +&']
assert s3.head_object(Bucket='bucket', Key='a/big')['Metadata'] == {'color': 'blue'}
s3.download_file('bucket', 'a/big', 'back')
try:
    s3.get_object(Bucket='bucket', Key='none')
    sys.exit('found what is not there')
except s3.exceptions.NoSuchKey:
    pass
boto3.resource('s3', endpoint_url=sys.argv[1]).Bucket('bucket').objects.all().delete()
s3.delete_bucket(Bucket='bucket')
`

const hasBoto = (await run('/usr/bin/python3', ['-c', 'import boto3']).catch(() => ({ code: 1 }))).code === 0
if (!hasBoto) console.log('# skipped: boto3 is missing; apt-get install --no-install-recommends python3-boto3')
test('boto3', { skip: !hasBoto }, async (t) => {
  const { node, dir, env, url } = await prepare(t)
  await must('/usr/bin/python3', ['-c', BOTO, url], { cwd: dir, env })
  await must('cmp', ['src/big', 'back'], { cwd: dir })
  t.alike(await namesIn(node), [])
  t.alike(node.faults, [])
})

longTest('s3fs', { skip: lacks('s3fs') || process.getuid!() !== 0 }, async (t) => {
  const { node, dir, env, url } = await prepare(t)
  await node.ok('PUT', '/bucket')
  const mountpoint = join(dir, 'mnt')
  mkdirSync(mountpoint)
  writeFileSync(join(dir, 'passwd'), `${node.keys.accessKeyId}:${node.keys.secretAccessKey}`, { mode: 0o600 })
  t.teardown(() => run('umount', ['-l', mountpoint]), { order: 0, force: true })
  await must(
    's3fs',
    ['bucket', mountpoint, '-o', `url=${url},use_path_request_style,passwd_file=${join(dir, 'passwd')}`],
    { env },
  )
  // Use a child process: synchronous calls would block this process, which serves the mount.
  await must(
    'sh',
    [
      '-euc',
      'mkdir mnt/x; cp -r src/. mnt/x; diff -r src mnt/x; mv mnt/x/big mnt/x/d/moved; ln -s big mnt/x/link; [ "$(readlink mnt/x/link)" = big ]; chmod 600 mnt/x/empty; ls -lR mnt; umount mnt',
    ],
    { cwd: dir },
  )
  t.is((await readFile(node.drive, '/bucket/x/d/moved')).length, 11_000_000)
  t.alike(await namesIn(node, '/bucket/x'), ['d', 'empty', 'link'])
  t.alike(node.faults, [])
})
