// Package plugin runs providers as programs of their own. Such a program calls [Serve], and a server starts it through [Kind], once for
// each Provider object that names it. docs/contributing/plugins.md is the guide.
//
// The two speak hashicorp/go-plugin's handshake, then PluginService and ProviderService of proto/member/v1 over a Unix socket.
//
//   - Only the server's configuration names a program. A manifest can only choose among those.
//   - While a plugin does not run or answer, every call fails with provider.Unknown, and no list is complete.
//   - A plugin that exits is started again after a growing pause. One that hangs is killed first.
//   - A plugin never outlives its provider or its server, even if that is killed. It is ended by SIGKILL, without notice.
package plugin
