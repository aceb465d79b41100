package sshd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/provisionr/provisionr/agent/host"
)

// visitTimeout bounds one connection, with PAM's modules and the scripts of the message of the day.
const visitTimeout = 20 * time.Second

// A visit is one connection to a private sshd, which reads the machine's configuration and serves nobody else (sshd -i). It can
// therefore be told to accept a key that the machine's own sshd does not, and its refusals reach neither the journal nor fail2ban.
type visit struct {
	account string
	// options are arguments for sshd.
	options []string
	key     ssh.PublicKey
	// signer has the private key. Without it, the visit only asks whether sshd would accept the key (RFC 4252 section 7).
	signer ssh.Signer
	// subsystem, if set, is started after the login.
	subsystem string
}

// reception is how a visit went.
type reception struct {
	// refusal is why the account did not get in, in the words of sshd and PAM, or "".
	refusal string
	// toldUser means that PAM explained the refusal to the client.
	toldUser bool
}

var (
	// errWouldAccept ends a visit that has no private key, when sshd asks for the signature.
	errWouldAccept = errors.New("sshd would accept the key")
	// errSession has a guess at its cause, because sshd logs none for that one, and discards what a subsystem would tell the user.
	errSession = errors.New("its session ends at once, as it does if the password has expired")
)

// enquirer offers a public key whose private key it does not have.
type enquirer struct{ key ssh.PublicKey }

func (e enquirer) PublicKey() ssh.PublicKey                       { return e.key }
func (e enquirer) Sign(io.Reader, []byte) (*ssh.Signature, error) { return nil, errWouldAccept }
func (e enquirer) SignWithAlgorithm(io.Reader, []byte, string) (*ssh.Signature, error) {
	return nil, errWouldAccept
}

// pay makes the visit from the machine's own address. An error means that sshd decided nothing about the account.
func (v visit) pay(ctx context.Context, h *host.Host, address string) (reception, error) {
	ctx, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()
	client, server, err := socketPair(address)
	if err != nil {
		return reception{}, err
	}
	defer client.Close()
	defer context.AfterFunc(ctx, func() { client.Close() })()
	socket, err := server.File()
	if err := errors.Join(err, server.Close()); err != nil {
		return reception{}, err
	}
	log := make(chan string, 1)
	go func() {
		defer socket.Close()
		// If sshd does not run, the client fails before it has offered a key.
		r, _ := h.Commands.Run(ctx, host.Command{
			Path: "sh", Args: append([]string{"-c", `exec "$(command -v sshd)" "$@" >&0`, "sshd", "-i", "-e", "-o", "LogLevel=INFO"}, v.options...),
			// These keep pam_systemd, which is optional, from starting the account's service manager and its units.
			Env:   []string{"DBUS_SYSTEM_BUS_ADDRESS=unix:path=/nonexistent", "XDG_SESSION_CLASS=background-light"},
			Stdin: socket,
		})
		log <- string(r.Stderr)
	}()
	told, greeted, err := v.logIn(client)
	client.Close()
	reason := reasonIn(<-log)
	switch {
	case err == nil, errors.Is(err, errWouldAccept):
		return reception{}, nil
	case ctx.Err() != nil:
		return reception{}, errors.New("sshd or PAM took more than " + visitTimeout.String())
	case !greeted:
		return reception{}, errors.New(cmp.Or(reason, "the agent and sshd cannot agree on a connection"))
	case errors.Is(err, errSession):
		reason = cmp.Or(reason, err.Error())
	}
	words := strings.Join(strings.Fields(reason+" "+told), " ")
	return reception{refusal: cmp.Or(words, "sshd does not accept the key"), toldUser: told != ""}, nil
}

// logIn is the client's side. told is what PAM said on refusing it, and greeted reports whether it came as far as authentication.
func (v visit) logIn(conn net.Conn) (told string, greeted bool, err error) {
	config := &ssh.ClientConfig{
		User: v.account,
		// The other end is the agent's own child.
		HostKeyCallback: func(string, net.Addr, ssh.PublicKey) error { greeted = true; return nil },
		BannerCallback:  func(message string) error { told = message; return nil },
		Auth: []ssh.AuthMethod{ssh.PublicKeysCallback(func() ([]ssh.Signer, error) {
			told = "" // That was the machine's ordinary banner.
			return []ssh.Signer{cmp.Or(v.signer, ssh.Signer(enquirer{v.key}))}, nil
		})},
	}
	c, channels, requests, err := ssh.NewClientConn(conn, "", config)
	if err != nil || v.subsystem == "" {
		return told, greeted, err
	}
	return "", true, runSubsystem(ssh.NewClient(c, channels, requests), v.subsystem)
}

// runSubsystem starts a subsystem without input, and fails unless it exits with 0.
func runSubsystem(c ssh.Conn, name string) error {
	channel, requests, err := c.OpenChannel("session", nil)
	if err != nil {
		return err
	}
	if _, err := channel.SendRequest("subsystem", false, ssh.Marshal(struct{ Name string }{name})); err != nil {
		return err
	}
	_ = channel.CloseWrite() // It may have exited already.
	for r := range requests {
		if r.Type == "exit-status" && slices.Equal(r.Payload, make([]byte, 4)) {
			return nil
		}
	}
	return errSession
}

// socketPair returns both ends of a TCP connection from an address to itself. Over a pipe, sshd and PAM would take the client for local.
func socketPair(address string) (client net.Conn, server *net.TCPConn, err error) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(address)})
	if err != nil {
		return nil, nil, err
	}
	defer listener.Close()
	if client, err = net.DialTimeout("tcp", listener.Addr().String(), visitTimeout); err != nil {
		return nil, nil, err
	}
	if server, err = listener.AcceptTCP(); err == nil && server.RemoteAddr().String() != client.LocalAddr().String() {
		err = errors.Join(errors.New("another client connected first"), server.Close())
	}
	if err != nil {
		return nil, nil, errors.Join(err, client.Close())
	}
	return client, server, nil
}

var (
	// routine matches the lines of sshd's log that explain nothing.
	routine = regexp.MustCompile(`^(Accepted |Connection (closed|reset) |Disconnect|Received disconnect|Invalid user |Failed |Postponed |$)|Deprecated option`)
	// clientPort differs in each visit, and the text of a proof must not.
	clientPort = regexp.MustCompile(` port \d+| \[preauth\]`)
)

// reasonIn returns the last line of sshd's log that may explain a refusal, or "".
func reasonIn(log string) (reason string) {
	for line := range strings.Lines(log) {
		if line = strings.TrimSpace(line); !routine.MatchString(line) {
			reason = clientPort.ReplaceAllString(line, "")
		}
	}
	return reason
}
