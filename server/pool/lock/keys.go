package lock

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	pgperrors "github.com/ProtonMail/go-crypto/openpgp/errors"
)

// archiveKeys holds the fingerprints of the keys that sign each distribution's archive. They come from the packages
// debian-archive-keyring 2025.1 and ubuntu-keyring 2023.11.28.1. Add those of a new release, and keep the old ones for old locks.
var archiveKeys = map[string][]string{
	"debian": {
		"1F89983E0081FDE018F3CC9673A4F27B8DD47936", // Debian Archive Automatic Signing Key (11/bullseye)
		"AC530D520F2F3269F5E98313A48449044AAD5C5D", // Debian Security Archive Automatic Signing Key (11/bullseye)
		"A4285295FC7B1A81600062A9605C66F00D6C9793", // Debian Stable Release Key (11/bullseye)
		"4D64FEC119C2029067D6E791F8D2585B8783D481", // Debian Stable Release Key (12/bookworm)
		"B8B80B5B623EAB6AD8775C45B7C5D7D6350947F8", // Debian Archive Automatic Signing Key (12/bookworm)
		"05AB90340C0C5E797F44A8C8254CF3B5AEC0A8F0", // Debian Security Archive Automatic Signing Key (12/bookworm)
		"04B54C3CDCA79751B16BC6B5225629DF75B188BD", // Debian Archive Automatic Signing Key (13/trixie)
		"5E04A1E3223A19A20706E20F9904613D4CCE68C6", // Debian Security Archive Automatic Signing Key (13/trixie)
		"41587F7DB8C774BCCF131416762F67A0B2C39DE4", // Debian Stable Release Key (13/trixie)
	},
	"ubuntu": {
		"790BC7277767219C42C86F933B4FE6ACC0B21F32", // Ubuntu Archive Automatic Signing Key (2012)
		"F6ECB3762474EDA9D21B7022871920D1991BC93C", // Ubuntu Archive Automatic Signing Key (2018)
	},
}

// readKeys returns the keys in a file, which is binary or has any number of armoured blocks. Keys that cannot be parsed are left out.
func readKeys(file []byte) (keys openpgp.EntityList) {
	for _, block := range dearmor(file, openpgp.PublicKeyType) {
		some, _ := openpgp.ReadKeyRing(bytes.NewReader(block))
		keys = append(keys, some...)
	}
	return keys
}

// keysOf filters keys down to the archive keys of a distribution.
func keysOf(distribution string, keys openpgp.EntityList) openpgp.EntityList {
	return slices.DeleteFunc(slices.Clone(keys), func(key *openpgp.Entity) bool {
		return !slices.Contains(archiveKeys[distribution], fmt.Sprintf("%X", key.PrimaryKey.Fingerprint))
	})
}

// dearmor returns the content of each armoured block of a type, or the file itself if it has no such block.
func dearmor(file []byte, blockType string) (blocks [][]byte) {
	head := []byte("-----BEGIN " + blockType + "-----")
	parts := bytes.Split(file, head)
	if len(parts) == 1 {
		return parts
	}
	for _, part := range parts[1:] {
		block, err := armor.Decode(bytes.NewReader(slices.Concat(head, part)))
		if err != nil {
			continue
		}
		if content, err := io.ReadAll(block.Body); err == nil {
			blocks = append(blocks, content)
		}
	}
	return blocks
}

// signedBy reports whether one of the keys has signed a text. Expired keys and signatures are accepted; the library reports an expiry
// only for a signature that is otherwise valid.
func signedBy(keys openpgp.EntityList, text, signature []byte) bool {
	return slices.ContainsFunc(dearmor(signature, openpgp.SignatureType), func(block []byte) bool {
		signer, err := openpgp.CheckDetachedSignature(keys, bytes.NewReader(text), bytes.NewReader(block), nil)
		return signer != nil && (err == nil || errors.Is(err, pgperrors.ErrKeyExpired) || errors.Is(err, pgperrors.ErrSignatureExpired))
	})
}
