package qemu

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/files"
)

const (
	consoleFile = "console.log"
	// logLimit is the size in bytes at which a console log is trimmed. Logs are not trimmed while no server runs.
	logLimit = 1 << 20
)

// Console implements provider.Provider: the end of what the machine wrote to its serial port, running or not.
func (p *Provider) Console(_ context.Context, machineID, _ string) (string, error) {
	dir := p.Machines.Path(machineID)
	if _, err := os.Stat(dir); !host.ValidID(machineID) || err != nil {
		return "", provider.Errorf(provider.NotFound, "no machine %q", machineID)
	}
	text, err := files.Tail(dir, consoleFile, provider.ConsoleLimit)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", provider.Errorf(provider.Unknown, "cannot read the console of machine %s: %w", machineID, err)
	}
	// A one-byte replacement keeps the text within the limit.
	return strings.ToValidUTF8(string(text), "?"), nil
}

// trim cuts an oversized log down to its tail. Output that QEMU appends between the read and the truncation is lost.
func trim(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil || info.Size() <= logLimit {
		return errors.Join(err, f.Close())
	}
	end := make([]byte, provider.ConsoleLimit)
	if _, err := f.ReadAt(end, info.Size()-provider.ConsoleLimit); err != nil {
		return errors.Join(err, f.Close())
	}
	err = f.Truncate(0)
	if err == nil {
		_, err = f.Write(end)
	}
	return errors.Join(err, f.Close())
}
