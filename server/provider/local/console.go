package local

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/internal/linux"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/files"
	"github.com/provisionr/provisionr/server/provider/local/container"
)

// outputLimit bounds what is kept of a command's output, in bytes.
const outputLimit = 1 << 20

// limitedBuffer keeps the first bytes that are written and drops the rest.
type limitedBuffer struct {
	// buf is not embedded, because io.Copy would use its ReadFrom method and bypass the limit.
	buf   bytes.Buffer
	limit int
}

func (b *limitedBuffer) Write(data []byte) (int, error) {
	if room := b.limit - b.buf.Len(); room > 0 {
		b.buf.Write(data[:min(len(data), room)])
	}
	return len(data), nil
}

// consolePartLimit bounds each of the three parts of Console's result, in bytes.
const consolePartLimit = provider.ConsoleLimit/3 - 100

// Console implements provider.Provider. It returns the output of the processes that set up the container, cloud-init's output and the
// end of the journal. It reads them from the machine's directory, so the machine need not be running.
func (p *Provider) Console(ctx context.Context, machineID, _ string) (string, error) {
	dir := p.machineDir(machineID)
	if _, err := os.Stat(dir); !host.ValidID(machineID) || err != nil {
		return "", provider.Errorf(provider.NotFound, "no machine %q", machineID)
	}
	var b strings.Builder
	for _, part := range []struct {
		title string
		read  func() ([]byte, error)
	}{
		{"console", func() ([]byte, error) { return files.Tail(dir, consoleFile, consolePartLimit) }},
		{"cloud-init", func() ([]byte, error) {
			return files.Tail(container.Upper(dir), "var/log/cloud-init-output.log", consolePartLimit)
		}},
		{"journal", func() ([]byte, error) { return p.journal(ctx, machineID) }},
	} {
		text, err := part.read()
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			text = fmt.Appendf(nil, "cannot read: %v", err)
		}
		if len(text) > 0 {
			text = text[max(0, len(text)-consolePartLimit):]
			fmt.Fprintf(&b, "--- %s ---\n%s\n", part.title, bytes.TrimSpace(text))
		}
	}
	return strings.ToValidUTF8(b.String(), "?"), nil
}

// journal reads the machine's journal with the journalctl of its own root file system, running as the machine's root user. That
// user is unprivileged on the host, because the journal files are untrusted.
func (p *Provider) journal(ctx context.Context, id string) ([]byte, error) {
	root, err := os.OpenRoot(container.Upper(p.machineDir(id)))
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }() // only read
	logs, err := root.OpenFile("var/log/journal", os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = logs.Close() }() // only read
	recorded, _, err := p.readState(id)
	if err != nil || recorded.Lower == "" {
		return nil, errors.Join(err, fs.ErrNotExist)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	script := `mount --bind /proc/self/fd/3 "$1/mnt" && exec chroot --userspec="$2:$2" "$1" ` +
		`journalctl --directory=/mnt --lines=250 --output=short-monotonic --no-pager --quiet`
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", script, "sh", recorded.Lower, strconv.Itoa(host.IDBase(id)))
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.ExtraFiles = []*os.File{logs}
	linux.UnshareMounts(cmd)
	cmd.WaitDelay = time.Second
	out := &limitedBuffer{limit: outputLimit}
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("journalctl: %w", err)
	}
	return out.buf.Bytes(), nil
}
