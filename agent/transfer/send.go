package transfer

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

const (
	// maxConnections is how many connections are served at once. Further connections wait.
	maxConnections = 8
	// handshakeTimeout limits how long an unauthenticated client can occupy a connection.
	handshakeTimeout = 10 * time.Second
	// earlyAfter is how long a request waits for this machine to be ready for the requested pass. After that, the replacement must
	// retry.
	earlyAfter = time.Second
)

// daemonConf offers one tree as the module data (rsyncd.conf(5)). There is no chroot, because rsync must look up the names of owners.
// The filter repeats those in [options], so that this machine does not depend on the replacement for them.
const daemonConf = `log file = /dev/null
reverse lookup = no
[data]
path = %s/
uid = %d
read only = yes
use chroot = no
numeric ids = no
munge symlinks = no
refuse options = copy-links copy-unsafe-links copy-dirlinks
filter = -x ` + host.OwnersAttribute + ` -x system.*
exclude from = %s
`

// send runs on the old machine and serves its data to the replacement machine until ctx ends.
func (r Rsync) send(ctx context.Context, j Job) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", r.endpoint(j.Address))
	if err != nil {
		return fmt.Errorf("cannot listen for the slot's next machine: %w", err)
	}
	var served sync.WaitGroup
	defer served.Wait()
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	busy := make(chan struct{}, maxConnections)
	for {
		busy <- struct{}{}
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		served.Go(func() {
			defer func() { <-busy }()
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			_ = r.serve(ctx, j, tls.Server(conn, j.tls())) // The replacement reports what fails.
		})
	}
}

// serve answers one request.
func (r Rsync) serve(ctx context.Context, j Job, conn *tls.Conn) error {
	var asked request
	if err := errors.Join(conn.SetReadDeadline(time.Now().Add(handshakeTimeout)), readLine(conn, &asked)); err != nil {
		return err
	}
	reply, err := r.admit(ctx, j, asked)
	if err != nil {
		reply.Error = err.Error()
	}
	if err := json.NewEncoder(conn).Encode(reply); err != nil || reply.Error != "" || reply.Early || asked.Measure {
		return err
	}
	if slices.Contains(reply.Missing, asked.Path) {
		return nil
	}
	if asked.List {
		return r.list(ctx, j, asked.Path, reply.Checksums, conn)
	}
	dir, err := os.MkdirTemp(filepath.Join(r.Root, r.Dir), "rsyncd-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	conf, err := writeDaemonConf(dir, filepath.Join(r.Root, asked.Path), slices.Contains(reply.Files, asked.Path))
	if err != nil {
		return err
	}
	return runRsync(ctx, conn, []string{"--server", "--daemon", "--config=" + conf, "."}, func(cmd *exec.Cmd, socket *os.File) {
		cmd.Stdin, cmd.Stdout = socket, socket
	})
}

// writeDaemonConf writes a configuration into dir that offers the directory at path, or a single file without the others beside it. It
// returns the configuration's name.
func writeDaemonConf(dir, path string, isFile bool) (string, error) {
	conf, rulesFile, rules := filepath.Join(dir, "conf"), filepath.Join(dir, "rules"), ""
	if isFile {
		path, rules = filepath.Dir(path), "+ /"+filepath.Base(path)+"\n- *\n"
	}
	text := fmt.Appendf(nil, daemonConf, strings.ReplaceAll(path, "%", "%%"), os.Getuid(), rulesFile)
	return conf, errors.Join(os.WriteFile(conf, text, 0o600), os.WriteFile(rulesFile, []byte(rules), 0o600))
}

// admit validates a request, and returns the usage of the paths. For the final pass, which runs with the services stopped, it
// makes all paths read-only, so that they are copied as of one moment.
func (r Rsync) admit(ctx context.Context, j Job, asked request) (answer, error) {
	if !slices.Contains(j.paths(), asked.Path) {
		return answer{}, fmt.Errorf("%q is not among the paths to copy", asked.Path)
	}
	if !j.awaitPass(ctx, asked.Final) {
		return answer{Early: true}, nil
	}
	if _, err := exec.LookPath("rsync"); err != nil {
		return answer{}, errors.New("rsync is not installed")
	}
	reply := answer{Used: map[string]uint64{}, Inodes: map[string]uint64{}, Checksums: j.Checksums.currentID()}
	for _, path := range j.paths() {
		usage, err := r.storage(j, path).Usage(path)
		if err == nil && asked.Final != 0 {
			err = r.storage(j, path).Freeze(ctx, path)
		}
		if err != nil {
			return answer{}, err
		}
		reply.Used[path], reply.Inodes[path] = usage.Bytes, usage.Inodes
		if usage.Remote {
			reply.Remote = append(reply.Remote, path)
		}
	}
	for _, path := range j.Order.GetPlainPaths() {
		switch info, err := os.Lstat(filepath.Join(r.Root, path)); {
		case errors.Is(err, fs.ErrNotExist):
			reply.Missing = append(reply.Missing, path)
		case err != nil:
			return answer{}, err
		case !info.IsDir():
			reply.Files = append(reply.Files, path)
		}
	}
	return reply, nil
}

// awaitPass waits up to earlyAfter for the machine to be ready for a pass, and reports whether it is. final is 0 for the first pass.
func (j Job) awaitPass(ctx context.Context, final int64) bool {
	ready := j.Converged
	if final != j.Order.GetFinal() {
		ready = nil // This job is for another pass, and is cancelled when the servers order the requested one.
	} else if final == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, earlyAfter)
	defer cancel()
	select {
	case <-ready:
		return true
	case <-ctx.Done():
		return false
	}
}
