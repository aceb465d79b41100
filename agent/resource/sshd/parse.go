package sshd

import "github.com/provisionr/provisionr/internal/machine/sshdconf"

// included reports whether the drop-ins come before every setting of the main file, except those of OS Login.
func included(config string) bool {
	_, config = cutOSLogin(config)
	return sshdconf.IncludesFirst(config)
}

// withInclude returns the main file with the drop-ins first.
func withInclude(config string) string {
	if included(config) {
		return config
	}
	block, rest := cutOSLogin(config)
	return block + sshdconf.Include + "\n" + rest
}
