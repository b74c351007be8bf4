/**
 * Fails to compile if the web page expects something that the API does not send. The page declares its own types,
 * because those of the API need Node's, which must stay out of code for a browser.
 */
import type * as Api from '../../lib/api.js'
import type * as Page from '../../lib/gateway/page/types.js'

/** A value as it arrives in JSON, where names and paths are text. */
type Json<T> = T extends Buffer ? string : T extends object ? { [Key in keyof T]: Json<T[Key]> } : T
type Provides<Sent extends Expected, Expected> = Sent

export type Checks = [
  Provides<Api.FileType, Page.FileType>,
  Provides<Json<Api.PeerStatus>, Page.Peer>,
  Provides<Json<Api.Verdict>, Page.Verdict>,
  Provides<Json<Api.DriveStatus>, Page.Status>,
  Provides<Json<Api.DeviceStatus>, Page.Device>,
  Provides<Json<Api.VersionLog>, Page.VersionLog>,
  Provides<Json<Api.Conflict>, Page.Conflict>,
  Provides<Json<Api.MergePreview>, Page.MergePreview>,
  Provides<Json<Api.SettingStatus>, Page.Setting>,
  Provides<Json<Api.UndoReport>, Page.UndoReport>,
  Provides<Json<Api.ChainMember>, Page.Member>,
  Provides<Json<Api.RetentionLoss>, Page.RetentionLoss>,
  Provides<Json<Api.Progress>, Page.Progress>,
]
