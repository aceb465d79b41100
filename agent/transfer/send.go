package transfer

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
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
`

// send runs on the old machine during a move of its disks, and serves their file systems to the replacement machine until ctx ends.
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
	if asked.List {
		return r.list(ctx, j, asked.Path, reply.Checksums, conn)
	}
	conf, err := os.CreateTemp(filepath.Join(r.Root, r.Dir), "rsyncd-*.conf")
	if err != nil {
		return err
	}
	defer os.Remove(conf.Name())
	_, err = fmt.Fprintf(conf, daemonConf, strings.ReplaceAll(filepath.Join(r.Root, asked.Path), "%", "%%"), os.Getuid())
	if err := errors.Join(err, conf.Close()); err != nil {
		return err
	}
	return runRsync(ctx, conn, []string{"--server", "--daemon", "--config=" + conf.Name(), "."}, func(cmd *exec.Cmd, socket *os.File) {
		cmd.Stdin, cmd.Stdout = socket, socket
	})
}

// admit validates a request, and returns the usage of the file systems. For the final pass, which runs with the services stopped, it
// makes all file systems read-only, so that they are copied as of one moment.
func (r Rsync) admit(ctx context.Context, j Job, asked request) (answer, error) {
	if !slices.Contains(j.Order.GetPaths(), asked.Path) {
		return answer{}, fmt.Errorf("%q is not among the file systems to copy", asked.Path)
	}
	if !j.awaitPass(ctx, asked.Final) {
		return answer{Early: true}, nil
	}
	if _, err := exec.LookPath("rsync"); err != nil {
		return answer{}, errors.New("rsync is not installed")
	}
	reply := answer{Used: map[string]uint64{}, Inodes: map[string]uint64{}, Checksums: j.Checksums.currentID()}
	for _, path := range j.Order.GetPaths() {
		usage, err := r.Filesystems.Usage(path)
		if err == nil && asked.Final != 0 {
			err = r.Filesystems.Freeze(ctx, path)
		}
		if err != nil {
			return answer{}, err
		}
		reply.Used[path], reply.Inodes[path] = usage.Bytes, usage.Inodes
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
