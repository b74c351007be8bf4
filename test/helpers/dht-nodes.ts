/** The DHT of internet.ts: `node dht-nodes.js COUNT`. It runs until its standard input closes. */
import DHT from 'hyperdht'

const [host, port] = ['198.51.100.1', 49737]
await DHT.bootstrapper(port, host, { host }).fullyBootstrapped()
for (let n = 2; n <= Number(process.argv[2]); n++) {
  const options = { host: `198.51.100.${n}`, bootstrap: [`${host}:${port}`], ephemeral: false, firewalled: false }
  await new DHT(options).fullyBootstrapped()
}
console.log('ready')
process.stdin.resume().once('end', () => process.exit())
