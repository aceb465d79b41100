// Package plugin runs providers as separate programs. Such a program calls [Serve], and a server starts it through [Kind], once for
// each Provider object that names it. docs/contributing/plugins.md is the guide.
//
// After hashicorp/go-plugin's handshake, the server calls PluginService and ProviderService of proto/member/v1 over a Unix socket.
//
//   - Only the server's configuration names programs. A manifest can only choose among the configured plugins.
//
//   - While a plugin is down or unresponsive, every call fails with provider.Unknown, and no list is complete.
//
//   - A plugin that exits is restarted with exponential backoff. A plugin that hangs is killed and restarted.
//
//   - A plugin never outlives its provider or its server, even if the server is killed. It is ended by SIGKILL, without notice.
package plugin
