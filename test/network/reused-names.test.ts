/** A name that is used again never costs the document that had it (docs/internals/merging.md, rules 3 and 6). */
import test, { type Assert } from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { restoredAuthorOf } from '../../lib/tree/restored-author.js'
import type { Group } from '../helpers/group.js'
import { longTest } from '../helpers/long-test.js'
import { expectFiles, pair, saveByRename, trash } from '../helpers/two-offline.js'
import { until } from '../helpers/until.js'

type Work = (drive: Drive) => Promise<unknown>

/** Tries both orders of the two devices' work, each on a new drive. */
async function inBothOrders(
  t: Assert,
  files: Record<string, string>,
  works: [Work, Work],
  expected: string[],
): Promise<Group[]> {
  const groups: Group[] = []
  for (const ordered of [works, works.toReversed()]) {
    const group = await pair(t, files)
    await group.write(...ordered)
    await expectFiles(t, group, expected)
    groups.push(group)
  }
  return groups
}

for (const text of ['letter', 'bill']) {
  test(`filing a new file leaves another device's ${text === 'bill' ? 'equal ' : ''}file at that name`, async (t) => {
    const file: Work = async ({ fs }) => {
      await fs.writeFile('/scan', 'bill')
      await fs.readFile('/scan')
      await fs.rename('/scan', '/filed')
    }
    const works: [Work, Work] = [({ fs }) => fs.writeFile('/scan', text), file]
    for (const { drives } of await inBothOrders(t, {}, works, ['/filed=bill', `/scan=${text}`]))
      t.alike(await drives[0].conflicts(), [])
  })
}

longTest('trashing a copy leaves the file that another device has moved to that name', async (t) => {
  const copyAndTrash: Work = async (drive) => {
    await drive.fs.writeFile('/docs/deed', 'deed')
    await trash(drive, 'deed', '/docs')
  }
  await inBothOrders(
    t,
    { '/deed': 'deed', '/docs/other': '' },
    [({ fs }) => fs.rename('/deed', '/docs/deed'), copyAndTrash],
    [
      '/.Trash-1000/files/deed=deed',
      '/.Trash-1000/info/deed.trashinfo=[Trash Info]\nPath=elsewhere\n',
      '/docs/deed=deed',
      '/docs/other=',
    ],
  )
})

longTest('two saves of a document stay together if one is moved afterwards', async (t) => {
  const group = await pair(t, { '/report': 'old' })
  await group.write(
    (desk) => saveByRename(desk, '/report', 'desk'),
    async (laptop) => {
      await saveByRename(laptop, '/report', 'laptop')
      await laptop.fs.rename('/report', '/final')
    },
  )
  await expectFiles(t, group, ['/final (conflict, desk)=desk', '/final=laptop'])
})

const DATE = new Date('2020-02-02')
const file: Work = ({ fs }) => fs.rename('/scan', '/receipt')

test('a file that is overwritten without being read does not replace the filed document', async (t) => {
  for (const isFiledFirst of [true, false]) {
    const group = await pair(t, { '/scan': 'receipt' })
    await group.drives[0].fs.utimes('/scan', DATE, DATE)
    const works: [Work, Work] = [file, ({ fs }) => fs.writeFile('/scan', 'payslip')]
    await group.write(...(isFiledFirst ? works : works.toReversed()))
    await expectFiles(t, group, ['/receipt=receipt', '/scan=payslip'])
    for (const drive of group.drives) {
      t.alike((await drive.fs.stat('/receipt')).mtime, DATE)
      await until('the status tells', async () => (await drive.status()).warnings!.some((w) => w.includes('kept both')))
    }
  }
})

longTest('a document that the filing device has overwritten stays where it was filed', async (t) => {
  const before: Work = (drive) => drive.fs.writeFile('/scan', 'better').then(() => file(drive))
  const after: Work = (drive) => file(drive).then(() => drive.fs.writeFile('/receipt', 'better'))
  for (const [filing, copy] of [
    [before, '/scan'],
    [after, '/receipt'],
  ] as const) {
    const group = await pair(t, { '/scan': 'receipt' })
    await group.write(({ fs }) => fs.writeFile('/scan', 'payslip'), filing)
    await expectFiles(t, group, [`${copy} (conflict, desk)=payslip`, '/receipt=better'].sort())
  }
})

longTest('both documents stay if each device files its own', async (t) => {
  const overwrite: Work = async ({ fs }) => {
    await fs.writeFile('/scan', 'payslip')
    await fs.rename('/scan', '/payslip')
  }
  await inBothOrders(t, { '/scan': 'receipt' }, [file, overwrite], ['/payslip=payslip', '/receipt=receipt'])
})

longTest('the filed document stays alone if the file that overwrote it has been deleted', async (t) => {
  const overwrite: Work = async (drive) => {
    await drive.fs.writeFile('/scan', 'payslip')
    await drive.sync()
    await drive.fs.rm('/scan')
  }
  await inBothOrders(t, { '/scan': 'receipt' }, [file, overwrite], ['/receipt=receipt'])
})

const FOLLOWED: Record<string, [mover: Work, writer: Work, files: string[]]> = {
  'a save by rename': [file, (drive) => saveByRename(drive, '/scan', 'paid'), ['/receipt=receipt\n', '/scan=paid']],
  'a line for the moved file': [
    (drive) => file(drive).then(() => drive.fs.appendFile('/receipt', 'line\n')),
    async () => {},
    ['/receipt=receipt\nline\n', '/scan=payslip\n'],
  ],
}

for (const [what, [mover, writer, files]] of Object.entries(FOLLOWED)) {
  longTest(`the filed document also survives an overwrite and ${what}`, async (t) => {
    const overwrite: Work = async (drive) => {
      await drive.fs.writeFile('/scan', 'payslip\n')
      await drive.sync()
      await writer(drive)
    }
    await inBothOrders(t, { '/scan': 'receipt\n' }, [mover, overwrite], files)
  })
}

longTest('neither document is opened by a change of mode that was meant for the other', async (t) => {
  for (const opened of ['/receipt', '/scan']) {
    const group = await pair(t, { '/scan': 'receipt' })
    await group.drives[0].chmod('/scan', 0o600)
    const thenOpen =
      (work: Work, path: string): Work =>
      (drive) =>
        work(drive).then(() => (path === opened ? drive.chmod(path, 0o644) : undefined))
    await group.settled()
    await group.write(
      thenOpen(file, '/receipt'),
      thenOpen(({ fs }) => fs.writeFile('/scan', 'payslip'), '/scan'),
    )
    await expectFiles(t, group, ['/receipt=receipt', '/scan=payslip'])
    t.is((await group.drives[0].stat(opened === '/scan' ? '/receipt' : '/scan')).mode & 0o777, 0o600)
  }
})

test('a save in place follows its file', async (t) => {
  const edit: Work = async ({ fs }) => fs.writeFile('/scan', `${await fs.readFile('/scan', 'utf8')}, paid`)
  await inBothOrders(t, { '/scan': 'receipt' }, [file, edit], ['/receipt=receipt, paid'])
})

longTest('a document that is filed with a link and a removal stays filed', async (t) => {
  const fileByLink: Work = ({ fs }) => fs.link('/scan', '/receipt').then(() => fs.rm('/scan'))
  const overwrite: Work = ({ fs }) => fs.writeFile('/scan', 'payslip\n')
  const append: Work = ({ fs }) => fs.appendFile('/scan', 'paid\n')
  await inBothOrders(t, { '/scan': 'receipt\n' }, [fileByLink, overwrite], ['/receipt=receipt\n', '/scan=payslip\n'])
  await inBothOrders(t, { '/scan': 'receipt\n' }, [fileByLink, append], ['/receipt=receipt\npaid\n'])
})

longTest('publishing and saving a document does not publish the one that has overwritten it', async (t) => {
  const group = await pair(t, { '/private/scan': 'receipt' })
  const [desk] = group.drives
  await desk.chmod('/private', 0o700)
  await desk.chmod('/private/scan', 0o644)
  await group.write(
    ({ fs }) => fs.rename('/private/scan', '/receipt').then(() => saveByRename(desk, '/receipt', 'paid')),
    ({ fs }) => fs.writeFile('/private/scan', 'payslip'),
  )
  await expectFiles(t, group, ['/receipt (conflict, desk)=paid', '/receipt=payslip'])
  t.is((await desk.stat('/receipt')).mode & 0o777, 0o600)
})

test('a copy of an edit at its former path counts as the work of its author, whichever device makes it', async (t) => {
  const group = await pair(t, { '/docs/plan': 'old' })
  const [desk, laptop] = group.drives
  await group.write(
    async ({ fs }) => {
      await fs.rename('/docs', '/archive')
      await fs.mkdir('/docs')
      await fs.writeFile('/docs/plan', 'new')
    },
    (drive) => saveByRename(drive, '/docs/plan', 'edited'),
  )
  await expectFiles(t, group, ['/archive/plan=edited', '/docs/plan (conflict, laptop)=edited', '/docs/plan=new'])
  const [{ aside }] = await laptop.conflicts()
  t.alike([aside.deviceName, aside.isThisDevice], ['laptop', true])
  const { ino } = await desk.stat(aside.path)
  t.is(restoredAuthorOf(desk.tree, desk.tree.get(ino)!)?.name, 'laptop')
})
