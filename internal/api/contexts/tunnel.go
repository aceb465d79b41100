package contexts

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os/exec"
)

// Tunnels configures connections to servers that the user can reach only through SSH, such as servers behind a jump host.
type Tunnels struct {
	// Hosts maps a server's HOST:PORT to the SSH destination that connects to it. Other servers are dialled directly.
	Hosts map[string]string `yaml:"hosts"`
	// Config is a file that replaces ~/.ssh/config.
	Config string `yaml:"config,omitempty"`
}

// dial connects to address, through an ssh subprocess if Hosts lists the address.
func (t *Tunnels) dial(ctx context.Context, address string) (net.Conn, error) {
	host := t.Hosts[address]
	if host == "" {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	cmd := exec.Command("ssh", "-W", address, "-o", "ConnectTimeout=5", "-o", "ControlMaster=no")
	if t.Config != "" {
		cmd.Args = append(cmd.Args, "-F", t.Config)
	}
	cmd.Args = append(cmd.Args, "--", host)
	callerEnd, sshEnd := net.Pipe()
	c := &tunnel{Conn: callerEnd, cmd: cmd}
	cmd.Stdout, cmd.Stderr = sshEnd, &c.stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	// Both goroutines end when ssh exits. If ssh failed, Read returns its error.
	go io.Copy(in, sshEnd)
	go func() {
		c.exitErr = cmd.Wait()
		sshEnd.Close()
	}()
	return c, nil
}

// tunnel is a connection through the standard streams of ssh.
type tunnel struct {
	net.Conn
	cmd *exec.Cmd
	// stderr and exitErr may be read only after Conn has returned io.EOF.
	stderr  bytes.Buffer
	exitErr error
}

func (t *tunnel) Read(p []byte) (int, error) {
	n, err := t.Conn.Read(p)
	if err == io.EOF && t.exitErr != nil {
		err = fmt.Errorf("ssh: %w: %s", t.exitErr, bytes.TrimSpace(t.stderr.Bytes()))
	}
	return n, err
}

func (t *tunnel) Close() error {
	_ = t.cmd.Process.Kill() // The process may have exited already.
	return t.Conn.Close()
}
