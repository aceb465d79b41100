package contexts

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os/exec"
)

// Tunnels lead to servers that the user reaches only by SSH, such as those behind a jump host.
type Tunnels struct {
	// Hosts maps a server's HOST:PORT to the SSH destination that connects to it. Other servers are dialled directly.
	Hosts map[string]string `yaml:"hosts"`
	// Config is a file that replaces ~/.ssh/config.
	Config string `yaml:"config,omitempty"`
}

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
	near, far := net.Pipe()
	c := &tunnel{Conn: near, cmd: cmd}
	cmd.Stdout, cmd.Stderr = far, &c.complaint
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	// Both end with ssh, and Read reports why.
	go io.Copy(in, far)
	go func() {
		c.exit = cmd.Wait()
		far.Close()
	}()
	return c, nil
}

// tunnel is a connection through the standard streams of ssh.
type tunnel struct {
	net.Conn
	cmd *exec.Cmd
	// complaint and exit may be read after the end of the stream.
	complaint bytes.Buffer
	exit      error
}

func (t *tunnel) Read(p []byte) (int, error) {
	n, err := t.Conn.Read(p)
	if err == io.EOF && t.exit != nil {
		err = fmt.Errorf("ssh: %w: %s", t.exit, bytes.TrimSpace(t.complaint.Bytes()))
	}
	return n, err
}

func (t *tunnel) Close() error {
	_ = t.cmd.Process.Kill() // It may have ended.
	return t.Conn.Close()
}
