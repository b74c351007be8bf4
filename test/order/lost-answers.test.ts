/** Choosing voters, with real members that execute a request but whose response is lost. */
import test from 'brittle'
import { symlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { systemTimers } from '../../lib/clock.js'
import { DEADLINE_EXCEEDED, GrpcError } from '../../lib/order/quorum/etcd-client.js'
import { MemberAdmin } from '../../lib/order/quorum/member/admin.js'
import { changeVoters } from '../../lib/order/quorum/member/change.js'
import { QuorumFolder } from '../../lib/order/quorum/member/folder.js'
import { OwnMember } from '../../lib/order/quorum/member/own-member.js'
import { Warnings } from '../../lib/util/warnings.js'
import { HAS_ETCD } from '../helpers/etcd.js'
import { scratchDir } from '../helpers/scratch.js'

function lost(): never {
  throw new GrpcError(DEADLINE_EXCEEDED, 'no answer')
}

test(
  'a voter is added and removed although responses are lost, and connections fail',
  { skip: !HAS_ETCD },
  async (t) => {
    const [a, b] = ['a', 'b'].map((id) => {
      const folder = new QuorumFolder(scratchDir(t))
      folder.make()
      const member = new OwnMember({
        id,
        folder,
        timers: systemTimers,
        warnings: new Warnings(),
        onRemoved: async () => {},
      })
      t.teardown(() => member.close(), { order: -1, force: true })
      return { folder, member }
    })
    symlinkSync(join(b.folder.path, 'peer.b:1'), join(a.folder.path, 'peer.b:1'))
    symlinkSync(join(a.folder.path, 'peer.a:1'), join(b.folder.path, 'peer.a:1'))
    a.folder.writeVoters({ ids: ['a'], learners: [], isFounder: true })
    a.member.start()
    await a.member.ready()

    await changeVoters({
      own: 'a',
      wanted: ['a', 'b'],
      timers: systemTimers,
      nameOf: (id) => id,
      isConnected: () => true,
      onProgress: () => {},
      admin: async () => {
        const admin = await MemberAdmin.at(`unix:${a.folder.clientSocket()}`)
        const [addLearner, promote] = [admin.addLearner.bind(admin), admin.promote.bind(admin)]
        admin.addLearner = (url) => addLearner(url).then(lost)
        admin.promote = (id) => promote(id).then(lost)
        return admin
      },
      request: (id, request) => {
        if (request.ask === 'vote') {
          b.folder.writeVoters({ ids: request.ids, learners: ['b'] })
          b.member.start()
        }
        return Promise.resolve({ isMember: id === 'a' })
      },
    })
    t.alike((await a.member.view())?.ids.sort(), ['a', 'b'])

    let connections = 0
    await changeVoters({
      own: 'a',
      wanted: ['a'],
      timers: systemTimers,
      nameOf: (id) => id,
      isConnected: () => true,
      onProgress: () => {},
      admin: async (id) => {
        // Nothing listens while a member restarts. This hits the first listing, and the first attempt to remove.
        const socket = [1, 5].includes(++connections) ? 'nowhere' : (id === 'b' ? b : a).folder.clientSocket()
        const admin = await MemberAdmin.at(`unix:${resolve(a.folder.path, socket)}`)
        const remove = admin.remove.bind(admin)
        admin.remove = (member) => remove(member).then(lost)
        return admin
      },
      request: () => Promise.resolve({ isMember: true }),
    })
    t.alike((await a.member.view())?.ids, ['a'])
  },
)
