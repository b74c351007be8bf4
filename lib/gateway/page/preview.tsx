/**
 * Previews an image, video, audio file, PDF or text. The content cannot run scripts: the server sandboxes it, and text
 * never becomes HTML.
 */
import type { JSX } from 'preact'
import { useEffect } from 'preact/hooks'
import { ask } from './api.js'
import { useLoad } from './loader.js'
import { lazy, Pending } from './loading.js'
import { isPicture, NoPreview, Picture, Svg, thumbnailOf, type Shown } from './pictures.js'
import type { PreviewProps } from './preview-props.js'

const VIDEO = /\.(mp4|m4v|webm|mov)$/i
const AUDIO = /\.(mp3|m4a|ogg|opus|flac|wav)$/i
const MAX_PDF_BYTES = 200e6

const TextView = lazy(async () => (await import('./text/text-view.js')).TextView)

export function Preview(props: PreviewProps): JSX.Element {
  const { file, isSmall } = props
  const { name, url, size } = file
  if (isPicture(name)) return <Picture file={file} />
  if (/\.svg$/i.test(name)) return <Svg file={file} />
  if (VIDEO.test(name)) {
    const poster = thumbnailOf(file, 'large')
    return (
      <video
        class="preview"
        src={url}
        poster={poster}
        controls={!isSmall}
        playsInline
        preload="metadata"
        aria-label={name}
      />
    )
  }
  if (isSmall && (AUDIO.test(name) || /\.pdf$/i.test(name))) return <></>
  if (AUDIO.test(name)) return <audio class="preview" src={url} controls preload="metadata" aria-label={name} />
  if (/\.pdf$/i.test(name)) return size > MAX_PDF_BYTES ? <NoPreview name={name} /> : <Pdf file={file} />
  return <TextView {...props} />
}

/**
 * The browser's PDF viewer does not start in a sandbox. It gets a blob instead, whose type is PDF whatever the content
 * is.
 */
function Pdf({ file: { url, name } }: { file: Shown }): JSX.Element {
  const { value: address, error } = useLoad(url, async (signal) => {
    const answer = await ask('GET', url, undefined, {}, signal)
    return URL.createObjectURL(new Blob([await answer.blob()], { type: 'application/pdf' }))
  })
  useEffect(() => () => URL.revokeObjectURL(address ?? ''), [address])
  return address ? <iframe class="preview pdf" src={address} title={name} /> : <Pending error={error} />
}
