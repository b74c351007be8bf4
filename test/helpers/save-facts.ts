/** Records saves for test devices that submit ops without `Posix`. */
import type { Op } from '../../lib/log/ops.js'
import { Program, SaveRecorder } from '../../lib/tree/save-recorder.js'
import type { Tree } from '../../lib/tree/tree.js'

/** An editor that has opened every file. */
class Editor extends Program {
  override hasOpened(): boolean {
    return true
  }
}

export class SaveFacts {
  readonly recorder = new SaveRecorder()
  program: Program = new Editor()

  /** The following calls come from a program that has opened no file, or every file. */
  switchTo(kind: 'stranger' | 'editor'): void {
    this.program = kind === 'editor' ? new Editor() : new Program()
  }

  /** Call it before the op is submitted. */
  add(tree: Tree, op: Op): void {
    const { recorder, program } = this
    if (op.type === 'create') return recorder.creating(op, program)
    const inode = 'ino' in op ? tree.get(op.ino) : undefined
    if (!inode) return
    if (op.type === 'link') recorder.linking(op, inode, program)
    else if (op.type === 'unlink') recorder.unlinking(op, inode)
    else if (op.type === 'rename' && (!op.exchange || tree.get(op.over)))
      recorder.renaming(op, inode, tree.get(op.over), program)
  }
}
