package sshd

import (
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// With OS Login, Google's guest agent keeps a block between these lines at the top of sshd_config, and moves it back there at every boot
// (GoogleCloudPlatform/guest-agent, google_guest_agent/oslogin.go).
const (
	osLoginStart = "#### Google OS Login control."
	osLoginEnd   = "#### End Google OS Login control section. ####\n"
)

// cutOSLogin splits sshd_config into the OS Login block, if it starts with one, and the rest. The block must stay ahead of the
// drop-ins, because the users of the Google Cloud project log in through it.
func cutOSLogin(config string) (block, rest string) {
	if before, after, closed := strings.Cut(config, osLoginEnd); closed && strings.HasPrefix(config, osLoginStart) {
		return before + osLoginEnd, after
	}
	return "", config
}

// osLoginHasAuthority reports whether OS Login sets TrustedUserCAKeys, of which sshd has only one. The cluster's authorities are then
// trusted through each account's file of keys instead.
func osLoginHasAuthority(h *host.Host) (bool, error) {
	config, err := conffile.ReadOptional(h, mainPath, maxMain)
	if err != nil {
		return false, err
	}
	text := string(config)
	// An earlier release put its Include above the block.
	block, _ := cutOSLogin(text[max(0, strings.Index(text, osLoginStart)):])
	return strings.Contains(block, "\nTrustedUserCAKeys "), nil
}

// asAuthorizedKeys returns the lines that admit certificates with one of the principals (sshd(8), "AUTHORIZED_KEYS FILE FORMAT").
func asAuthorizedKeys(authorities, principals []string) (lines []string) {
	for _, key := range authorities {
		lines = append(lines, `cert-authority,principals="`+strings.Join(principals, ",")+`" `+key)
	}
	return lines
}
