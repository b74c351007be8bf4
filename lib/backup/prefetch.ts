/**
 * Yields the results of `load` in the order of `items`, with up to `count` loads running at once. When the caller
 * stops, the generator waits for the loads that are still running.
 */
export async function* prefetch<Item, Loaded>(
  items: Iterable<Item>,
  count: number,
  load: (item: Item) => Promise<Loaded>,
): AsyncGenerator<[Item, Loaded]> {
  const running: Promise<[Item, Loaded]>[] = []
  try {
    for (const item of items) {
      const loading = load(item).then((loaded): [Item, Loaded] => [item, loaded])
      // A failure is thrown when its turn comes.
      loading.catch(() => {})
      if (running.push(loading) >= count) yield await running.shift()!
    }
    while (running.length > 0) yield await running.shift()!
  } finally {
    await Promise.allSettled(running)
  }
}
