package sshd

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/sshport"
	"github.com/provisionr/provisionr/agent/resource/internal/trials"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// bootingPath makes pam_nologin(8) refuse all logins while the machine boots or shuts down.
	bootingPath = "/run/nologin"
	// trialSubsystem is built into sshd, so that a trial runs neither the account's shell nor its start-up files.
	trialSubsystem = "provisionr"
)

// proveLogins fails the verdict on sshd if a listed account that is meant to log in cannot.
func proveLogins(ctx context.Context, p *prove.Round, v prove.Verdict) prove.Verdict {
	if v.State != agentv1.ProofState_PROOF_STATE_PROVEN || p.State.Pool.GetSsh() == nil || len(p.State.Pool.GetUsers()) == 0 {
		return v
	}
	const expected = "the listed accounts can log in"
	db, err := accounts.NewReader(p.Host).Load()
	if err != nil {
		return prove.CannotObserve(expected, err)
	}
	config := sshport.Config(p.Host)
	common := config + trials.Stamp(p.Host, append(trials.AccountFiles(),
		sshDir+"/*", sshDir+"/*/*", "/usr/sbin/sshd", "/etc/shells", "/etc/nologin", bootingPath, "/etc/hosts.allow", "/etc/hosts.deny", "/home")...)
	var all []trials.Trial
	for _, want := range p.State.Pool.GetUsers() {
		// The proof of users reports a missing account.
		if u, exists := db.User(want.Name); exists && isMeantToLogIn(p.State, want, u) {
			t := &loginTrial{host: p.Host, state: p.State, want: want, account: u, groups: db.GroupsOf(u), config: config, pay: visit.pay}
			own := trials.Stamp(p.Host, u.Home, u.Home+"/.ssh", u.Home+"/.ssh/authorized_keys", u.Shell)
			all = append(all, trials.Trial{Name: u.Name, Inputs: fmt.Sprint(common, own, want.SshKeys, t.audits()), Run: t.run})
		}
	}
	problems, untested := trials.Run(ctx, p, "logins", all)
	if len(problems) > 0 {
		return prove.Mismatch(expected, problems,
			"correct ssh.settings or the files of sshd and PAM; give an account that is not meant to log in the shell /usr/sbin/nologin")
	}
	return v.Advising("not tested", untested, "try such a login yourself")
}

// isMeantToLogIn reports whether an account has a shell, and either listed keys or, as a person's account, the cluster's certificates.
func isMeantToLogIn(s *desired.State, want *agentv1.User, u accounts.User) bool {
	isPersonal := !want.System && u.UID >= accounts.FirstRegularID
	return !want.Absent && !accounts.RefusesLogin(u.Shell) && (len(want.SshKeys) > 0 || isPersonal && acceptsCertificates(s))
}

func acceptsCertificates(s *desired.State) bool {
	return s.Pool.GetSsh().GetCertificates() && len(s.Machine.GetSshAuthorities()) > 0
}

// loginTrial finds out what sshd and PAM decide about one account.
type loginTrial struct {
	host    *host.Host
	state   *desired.State
	want    *agentv1.User
	account accounts.User
	groups  []string
	// config is the text of sshd's configuration.
	config string
	pay    func(visit, context.Context, *host.Host, string) (reception, error)
}

func (t *loginTrial) audits() bool { return t.state.OwnAudit || t.state.Pool.GetAudit() }

func (t *loginTrial) refused(how, why string) trials.Result {
	return trials.Result{Problem: "account " + t.account.Name + " cannot log in" + how + ": " + why}
}

func (t *loginTrial) untested(why string) trials.Result {
	return trials.Result{Untested: "the login of " + t.account.Name + " (" + why + ")"}
}

func (t *loginTrial) run(ctx context.Context) trials.Result {
	settings, result := t.settings(ctx)
	if settings == nil {
		return result
	}
	steps := []func(context.Context, effectiveConfig) trials.Result{t.logIn, t.offerListedKeys, t.checkCertificates, t.checkPassword}
	for _, step := range steps {
		switch r := step(ctx, settings); {
		case r.Problem != "":
			return r
		case result.Untested == "":
			result = r
		}
	}
	return result
}

// settings returns sshd's settings for the account, or else nil and the reason.
func (t *loginTrial) settings(ctx context.Context, options ...string) (effectiveConfig, trials.Result) {
	address := t.state.Machine.GetAddress()
	connection := fmt.Sprintf("user=%s,host=%s,addr=%[2]s,laddr=%[2]s,lport=%d", t.account.Name, address, sshport.Wanted(t.state))
	if err := makeRunDir(t.host); err != nil {
		return nil, t.untested(err.Error())
	}
	r, err := t.host.Commands.Run(ctx, host.Command{Path: "sshd", Args: append([]string{"-T", "-C", connection}, options...), Timeout: testTimeout})
	switch {
	case err != nil:
		return nil, t.untested(prove.FirstLine(err.Error()))
	case r.Exit != 0 && options != nil:
		return nil, t.untested(command.Tail(r))
	case r.Exit != 0:
		return nil, trials.Result{Problem: "nobody can log in once sshd restarts: " + command.Tail(r)}
	}
	return parseEffective(string(r.Stdout)), trials.Result{}
}

// logIn logs in with a key that exists only for this trial, and opens a session. The key takes the place of any second factor.
func (t *loginTrial) logIn(ctx context.Context, _ effectiveConfig) trials.Result {
	_, private, _ := ed25519.GenerateKey(nil) // The system's source of randomness does not fail.
	signer, err := ssh.NewSignerFromKey(private)
	if err != nil {
		return t.untested(err.Error())
	}
	lookup := "/bin/echo restrict " + strings.TrimSpace(string(ssh.MarshalAuthorizedKey(signer.PublicKey())))
	v := visit{account: t.account.Name, key: signer.PublicKey(), options: []string{
		"-o", "AuthorizedKeysCommand=" + lookup, "-o", "AuthorizedKeysCommandUser=root", "-o", "AuthenticationMethods=publickey",
		"-o", "ForceCommand=none", "-o", "Subsystem=" + trialSubsystem + " internal-sftp",
	}}
	// Match blocks override the options.
	e, result := t.settings(ctx, v.options...)
	if e == nil {
		return result
	}
	takesKey := e.value("authorizedkeyscommand") == lookup && e.value("authenticationmethods") == "publickey" &&
		slices.Contains(e.keyAlgorithms(), ssh.KeyAlgoED25519)
	needsCommand := t.account.UID == 0 && e.value("permitrootlogin") == "forced-commands-only"
	passwordOnly := !e.on("pubkeyauthentication") && e.takesPasswords()
	// An audit opens no session, because PAM's modules may change the machine. Under SELinux, this sshd has not the real one's domain.
	signs := takesKey && !needsCommand && !passwordOnly && !t.audits() && !t.host.HasSELinux()
	if signs {
		v.signer = signer
	}
	if forced := e.value("forcecommand"); (forced == "none" || strings.HasPrefix(forced, "internal-sftp")) && e.value("maxsessions") != "0" {
		v.subsystem = trialSubsystem
	}
	r, err := t.pay(v, ctx, t.host, t.state.Machine.GetAddress())
	// sshd uses these words for all that it decides before it looks at the key (allowed_user in auth.c).
	if err == nil && !signs && !strings.Contains(r.refusal, " not allowed because ") {
		return t.untested("PAM was not asked")
	}
	return t.judge(e, "", r, err)
}

// offerListedKeys asks sshd whether it would accept each listed key. It leaves out those that are limited to other clients or times.
func (t *loginTrial) offerListedKeys(ctx context.Context, e effectiveConfig) trials.Result {
	beginsWithKey := func(methods string) bool { return methods == "any" || strings.HasPrefix(methods, "publickey") }
	if !slices.ContainsFunc(e["authenticationmethods"], beginsWithKey) && strings.Contains(e.value("authenticationmethods"), "publickey") {
		return t.untested("its key comes after another factor")
	}
	written, _ := conffile.ReadOptional(t.host, t.account.Home+"/.ssh/authorized_keys", maxMain) // The proof of users reports a missing key.
	for _, line := range t.want.SshKeys {
		key, _, options, _, err := ssh.ParseAuthorizedKey([]byte(line))
		isLimited := slices.ContainsFunc(options, func(option string) bool {
			name, _, _ := strings.Cut(strings.ToLower(option), "=")
			return slices.Contains([]string{"from", "expiry-time", "cert-authority"}, name)
		})
		if err != nil || isLimited || !strings.Contains(string(written), strings.TrimSpace(line)) {
			continue
		}
		v := visit{account: t.account.Name, key: key, options: []string{"-o", "AuthenticationMethods=publickey"}}
		r, err := t.pay(v, ctx, t.host, t.state.Machine.GetAddress())
		if result := t.judge(e, " with the key "+ssh.FingerprintSHA256(key), r, err); result != (trials.Result{}) {
			return result
		}
	}
	return trials.Result{}
}

// judge turns a visit into a result. how names the credential.
func (t *loginTrial) judge(e effectiveConfig, how string, r reception, err error) trials.Result {
	switch {
	case err != nil:
		return t.untested(prove.FirstLine(err.Error()))
	case r.refusal == "":
		return trials.Result{}
	case r.toldUser && conffile.Exists(t.host, bootingPath):
		return t.untested("the machine is booting or shutting down")
	case !r.toldUser && t.dependsOnClient(e, r.refusal):
		return t.untested("it depends on the client's address, and the machine's own is refused")
	}
	return t.refused(how, r.refusal)
}

// checkCertificates checks the settings with which sshd accepts the cluster's certificates. The agent cannot have one signed.
func (t *loginTrial) checkCertificates(_ context.Context, e effectiveConfig) trials.Result {
	if !acceptsCertificates(t.state) {
		return trials.Result{}
	}
	const how = " with the cluster's certificates"
	file, viaKeys := e.value("trustedusercakeys"), slices.Contains(e["authorizedkeysfile"], principalsDir+"/%u")
	if viaKeys {
		file = principalsDir + "/" + t.account.Name
	}
	trusted, _ := t.host.ReadFile(file) // Without that file, sshd trusts no authority.
	switch {
	case !slices.ContainsFunc(t.state.Machine.GetSshAuthorities(), func(key string) bool { return strings.Contains(string(trusted), key) }):
		return t.refused(how, "another file sets TrustedUserCAKeys to "+e.value("trustedusercakeys"))
	case !slices.ContainsFunc(e.keyAlgorithms(), func(name string) bool { return strings.Contains(name, "-cert-") }):
		return t.refused(how, "PubkeyAcceptedAlgorithms has no type of certificate")
	case !viaKeys && e.value("authorizedprincipalsfile") != principalsDir+"/%u":
		return t.untested("another file sets AuthorizedPrincipalsFile")
	}
	return trials.Result{}
}

// checkPassword finds an account that has no password although every login needs one.
func (t *loginTrial) checkPassword(_ context.Context, e effectiveConfig) trials.Result {
	alternatives := e["authenticationmethods"]
	avoidsPassword := func(methods string) bool { return !slices.Contains(strings.Split(methods, ","), "password") }
	if len(alternatives) == 0 || slices.ContainsFunc(alternatives, avoidsPassword) {
		return trials.Result{}
	}
	all, _ := readLogins(t.host) // What cannot be read shows no problem.
	if slices.ContainsFunc(all, func(l login) bool { return l.Name == t.account.Name && !l.password }) {
		return t.refused("", "AuthenticationMethods asks for a password, and it has none")
	}
	return trials.Result{}
}

// keyAlgorithms returns PubkeyAcceptedAlgorithms, which had another name before OpenSSH 8.5.
func (e effectiveConfig) keyAlgorithms() []string {
	return strings.Split(e.value("pubkeyacceptedalgorithms")+e.value("pubkeyacceptedkeytypes"), ",")
}
