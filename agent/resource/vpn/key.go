package vpn

import (
	"errors"
	"io/fs"
	"strings"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	stateDir = conffile.StateDir + "/vpn"
	keyPath  = stateDir + "/private"
	maxKey   = 64
)

// PublicKey returns the machine's public key for its VPN in base64, or "" while it has none.
func PublicKey(h *host.Host) (string, error) {
	key, err := readKey(h)
	if err != nil || key == nil {
		return "", err
	}
	return key.PublicKey().String(), nil
}

// readKey returns the private key; nil if there is none.
func readKey(h *host.Host) (*wgtypes.Key, error) {
	text, err := conffile.Read(h, keyPath, maxKey)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	key, err := wgtypes.ParseKey(strings.TrimSpace(string(text)))
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot read %s: not a key in base64", keyPath).WithHint("remove the file to generate a new key")
	}
	return &key, nil
}

// makeKey generates and stores a key. The library clamps it as WireGuard does (RFC 7748 section 5), so that it reads back unchanged.
func makeKey(h *host.Host) error {
	key, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		return err
	}
	return conffile.Apply(h, &conffile.File{Path: keyPath, Content: []byte(key.String() + "\n"), Mode: 0o600})
}
