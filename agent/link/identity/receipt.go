package identity

import (
	"path/filepath"

	"github.com/provisionr/provisionr/internal/pki"
)

const receiptFile = "receipt"

// Receipt returns the latest record of this machine that the servers have signed. It is empty, but not nil, if there is none or it
// cannot be read.
func (i *Identity) Receipt() []byte {
	data, _ := i.config.Host.ReadFile(filepath.Join(i.config.Dir, receiptFile))
	return append([]byte{}, data...)
}

// SetReceipt saves a receipt, by which servers recognise the machine after they have restored an older snapshot.
func (i *Identity) SetReceipt(signed []byte) error {
	return pki.WriteFile(filepath.Join(i.dir(), receiptFile), signed)
}
