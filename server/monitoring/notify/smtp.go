package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/mail"
	"net/netip"
	"net/textproto"
	"net/url"
	"os"
	"slices"
	"strings"

	gomail "github.com/wneessen/go-mail"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
)

const (
	// passwordVariable holds the password of a relay whose URL names no file.
	passwordVariable = "PROVISIONR_SMTP_PASSWORD"
	smtpSyntax       = "give smtp://[USER@]HOST[:PORT]?from=ADDRESS&to=ADDRESS[&password-file=PATH][&ca-file=PATH][&tls=required|none]"
)

// relay sends mail to one recipient through an SMTP server. Its files are read for each mail, so they can change without a restart.
type relay struct {
	host, port, user, from, to string
	passwordFile, caFile       string
	// implicitTLS begins the connection with TLS (RFC 8314), and startTLS requires it after the greeting (RFC 3207).
	implicitTLS, startTLS bool
}

func parseSMTP(u *url.URL) (targets []Target, _ error) {
	invalid := func(problem string) error { return errs.New(errs.Invalid, "%s", problem).WithHint("%s", smtpSyntax) }
	if _, given := u.User.Password(); given {
		return nil, errs.New(errs.Invalid, "its password would be visible in the list of processes").
			WithHint("give password-file=PATH in the URL, or set %s", passwordVariable)
	}
	query, err := url.ParseQuery(strings.ReplaceAll(u.RawQuery, "+", "%2B")) // A plus is part of an address.
	if err != nil {
		return nil, invalid("its query is malformed")
	}
	for key := range query {
		if !slices.Contains([]string{"from", "to", "password-file", "ca-file", "tls"}, key) {
			return nil, invalid("it has an unknown setting")
		}
	}
	r := relay{
		host: u.Hostname(), user: u.User.Username(), from: query.Get("from"), passwordFile: query.Get("password-file"),
		caFile: query.Get("ca-file"), implicitTLS: u.Scheme == "smtps",
	}
	address, _ := netip.ParseAddr(r.host) // A name is not an address.
	local, policy := r.host == "localhost" || address.IsLoopback(), query.Get("tls")
	// Without a tls setting, smtp:// requires STARTTLS unless the relay is on this host.
	r.startTLS = !r.implicitTLS && (policy == "required" || policy == "" && !local)
	r.port = cmp.Or(u.Port(), r.defaultPort())
	switch _, badSender := mail.ParseAddress(r.from); {
	case badSender != nil:
		return nil, invalid("it has no valid sender")
	// The tls setting is unknown, or is "none" with smtps://, which always uses TLS.
	case policy != "" && policy != "required" && (policy != "none" || r.implicitTLS):
		return nil, invalid("tls must be required or, with smtp://, none")
	case policy == "none" && r.user != "" && !local:
		return nil, invalid("with tls=none its password would cross the network unencrypted")
	case r.passwordFile != "" && r.user == "":
		return nil, invalid("it has a password but no user")
	}
	recipients, err := parseRecipients(strings.Join(query["to"], ","))
	// Each recipient gets its own copy of the relay.
	for _, r.to = range recipients {
		targets = append(targets, r)
	}
	return targets, err
}

// defaultPort returns the port for mail submission (RFC 8314, section 7.3) with implicit TLS or a user, and the port for relaying
// otherwise.
func (r relay) defaultPort() string {
	switch {
	case r.implicitTLS:
		return "465"
	case r.user != "":
		return "587"
	}
	return "25"
}

func (r relay) String() string { return r.to + " via " + net.JoinHostPort(r.host, r.port) }

// Describe returns the format, and an explanation if the password or the CA file cannot be loaded.
func (r relay) Describe() (Format, string) {
	_, errPassword := r.password()
	_, errTLS := r.tlsConfig()
	if err := cmp.Or(errPassword, errTLS); err != nil {
		return SMTP, err.Error()
	}
	return SMTP, ""
}

func (r relay) password() (string, error) {
	if r.passwordFile != "" {
		data, err := os.ReadFile(r.passwordFile)
		if err != nil {
			return "", fmt.Errorf("cannot read the password: %w", err)
		}
		return strings.TrimRight(string(data), "\r\n"), nil
	}
	password := os.Getenv(passwordVariable)
	if password == "" && r.user != "" {
		return "", fmt.Errorf("user %s has no password: give password-file=PATH in the URL, or set %s", r.user, passwordVariable)
	}
	return password, nil
}

func (r relay) tlsConfig() (*tls.Config, error) {
	config := &tls.Config{ServerName: r.host, MinVersion: tls.VersionTLS12}
	if r.caFile == "" {
		return config, nil
	}
	data, err := os.ReadFile(r.caFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read the mail server's authority: %w", err)
	}
	if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(data) {
		return nil, fmt.Errorf("%s holds no certificate in PEM", r.caFile)
	}
	return config, nil
}

func (r relay) Send(ctx context.Context, n Notice) error {
	password, errPassword := r.password()
	config, errTLS := r.tlsConfig()
	message, errMessage := compose(n, r.to)
	if err := cmp.Or(errPassword, errTLS, errMessage, message.From(r.from)); err != nil {
		return errs.New(errs.Invalid, "%w", err)
	}
	err := r.submit(ctx, message, config, password)
	if err == nil {
		return nil
	}
	kind, hint := classify(err)
	return errs.New(kind, "cannot send mail: %s", text.Clip(oneLine(err.Error()), maxRefusal)).WithHint("%s", hint)
}

func (r relay) submit(ctx context.Context, message *gomail.Msg, config *tls.Config, password string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The library neither closes its connection after a failed greeting nor watches a context, so the connection is ours.
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(r.host, r.port))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	dial := func(context.Context, string, string) (net.Conn, error) {
		if r.implicitTLS {
			return tls.Client(conn, config), nil
		}
		return conn, nil
	}
	policy := gomail.NoTLS
	if r.startTLS {
		policy = gomail.TLSMandatory
	}
	options := []gomail.Option{
		gomail.WithDialContextFunc(dial), gomail.WithTLSPolicy(policy), gomail.WithTLSConfig(config), gomail.WithoutRset(),
	}
	if r.user != "" {
		// Microsoft 365 offers LOGIN but not PLAIN.
		options = append(options, gomail.WithUsername(r.user), gomail.WithPassword(password),
			gomail.WithOpportunisticSMTPAuth(gomail.SMTPAuthPlain, gomail.SMTPAuthLogin))
	}
	client, err := gomail.NewClient(r.host, options...)
	if err != nil {
		return err
	}
	session, err := client.DialToSMTPClientWithContext(ctx)
	if err != nil {
		return err
	}
	defer client.CloseWithSMTPClient(session) // A mail that was accepted stays accepted even if QUIT fails.
	return client.SendWithSMTPClient(session, message)
}

// classify distinguishes permanent refusals (RFC 5321, section 4.2.1) from temporary failures.
func classify(err error) (kind errs.Kind, hint string) {
	code := 0
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		code = reply.Code
	} else if refusal, ok := errors.AsType[*gomail.SendError](err); ok {
		code = refusal.ErrorCode()
	}
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return errs.Invalid, "use the host name in the mail server's certificate; for a private authority, give ca-file=PATH"
	}
	if code >= 500 {
		return errs.Invalid, "check the user, the password, and that the mail server allows this sender and recipient"
	}
	return errs.Unavailable, "check the host and port: smtps:// begins with TLS, and smtp:// requires STARTTLS unless tls=none is given"
}
