//go:build machine

package guests

// An account describes how the tests use one fake cloud: its settings, credentials and features, and what its machines must look like.
type account struct {
	// FillIn completes the manifest that `provisionr init` prints. It maps the field of a line that is marked FILL IN to its value in
	// YAML, such as "hetzner" to `{region: eu-central, api: {url: "http://127.0.0.1:8080/v1"}}`. Other lines cannot be changed.
	FillIn map[string]string
	// Env has the servers' credentials, each as NAME=VALUE.
	Env []string
	// Bakes reports whether the provider can build images with a pool's packages already installed.
	Bakes bool
	// Reclaim announces to a spot instance that it will be terminated. It is nil if the cloud has no spot capacity.
	Reclaim func(instanceID string) error
	// Checks must pass at the end of each stage of the journey, the scenario that every cloud runs.
	Checks []check
	// After has the cloud's own steps, by the name of the stage that they follow.
	After map[string]func(j *journey)
}

// A check is a shell command that root runs on a machine, and what it must print. The exit code and surrounding space are ignored.
type check struct{ Command, Want string }
