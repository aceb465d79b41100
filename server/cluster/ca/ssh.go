package ca

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// purposeSSH is the purpose of an authority that signs keys for ssh.
const purposeSSH = "ssh"

// sshBackdated is how far certificates are backdated to allow for clock skew.
const sshBackdated = 5 * time.Minute

// SSHCertificate is a signed public key.
type SSHCertificate struct {
	// Line is the content of a file named ...-cert.pub, without its line end.
	Line       string
	Serial     uint64
	Principals []string
	Expires    time.Time
}

// EnsureSSHAuthority returns the command that activates the prepared SSH authority, or else a new one. It returns nil if one is active or
// the cluster is not initialised. Of two concurrent proposals, the second is refused.
func (a *CA) EnsureSSHAuthority() (*raftlogv1.Command, error) {
	records := a.config.State()
	if records.Cluster() == nil {
		return nil, nil
	}
	var next *raftlogv1.Authority
	for row := range records.Authorities() {
		switch {
		case row.GetPurpose() != purposeSSH:
		case row.GetState() == Active:
			return nil, nil
		case row.GetState() == Prepared:
			next = proto.CloneOf(row)
		}
	}
	if next == nil {
		var err error
		if next, err = a.newSSHAuthority(records); err != nil {
			return nil, err
		}
	}
	next.State = Active
	return putAuthority(next), nil
}

// RotateSSH returns the commands that prepare a new SSH authority. Machines trust it immediately, but it starts signing, and the
// current one is retired, only at until. By then every machine trusts it, except those that were offline the whole time.
//
// If an earlier rotation is pending, RotateSSH fails unless that rotation was interrupted or would end after until. In those cases it
// retires the earlier rotation's key, which may be compromised too.
func (a *CA) RotateSSH(until time.Time) ([]*raftlogv1.Command, error) {
	records := a.config.State()
	retire := scheduleRetirement(records, purposeSSH, until)
	var superseded []*raftlogv1.Command
	for row := range records.Authorities() {
		if row.GetPurpose() == purposeSSH && row.GetState() == Prepared {
			superseded = append(superseded, setAuthorityState(row, Retired))
		}
	}
	// A rotation is pending, and this one would not retire the current key any sooner.
	if len(superseded) > 0 && len(retire) == 0 {
		return nil, errs.New(errs.Conflict, "another key for ssh is prepared already").WithHint("`provisionr cluster info` shows when it starts signing")
	}
	next, err := a.newSSHAuthority(records)
	if err != nil {
		return nil, err
	}
	next.State = Prepared
	return slices.Concat([]*raftlogv1.Command{putAuthority(next)}, superseded, retire), nil
}

func (a *CA) newSSHAuthority(records Records) (*raftlogv1.Authority, error) {
	ring, _, err := a.open(records)
	if err != nil {
		return nil, err
	}
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot make key of authority: %w", err)
	}
	wire, err := ssh.NewPublicKey(public)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot encode key of authority: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot encode key of authority: %w", err)
	}
	sum := sha256.Sum256(wire.Marshal())
	id := hex.EncodeToString(sum[:])
	sealed, err := ring.Seal(purposeAuthority+id, der)
	if err != nil {
		return nil, err
	}
	return &raftlogv1.Authority{Id: id, Certificate: wire.Marshal(), SealedKey: sealed, Purpose: purposeSSH}, nil
}

// SSHAuthorities returns the trusted SSH CA keys in authorized_keys(5) format without newlines, the signing key first.
func (a *CA) SSHAuthorities() []string {
	var signs, trusted []string
	for row := range a.config.State().Authorities() {
		if row.GetPurpose() != purposeSSH || row.GetState() == Retired {
			continue
		}
		key, err := ssh.ParsePublicKey(row.GetCertificate())
		if err != nil {
			continue // The other authorities stay trusted.
		}
		if row.GetState() == Active {
			signs = append(signs, keyLine(key))
		} else {
			trusted = append(trusted, keyLine(key))
		}
	}
	return append(signs, trusted...)
}

// SignHost certifies a host key in authorized_keys(5) format for the host's names and addresses, and returns the content of a -cert.pub
// file. An unacceptable key gives an error of kind Invalid.
func (a *CA) SignHost(publicKey []byte, principals []string, ttl time.Duration) ([]byte, error) {
	// A certificate without principals would be good for every name.
	if len(principals) == 0 || slices.Contains(principals, "") {
		return nil, errs.New(errs.Internal, "cannot certify a host key without host names")
	}
	signed, err := a.signSSH(&ssh.Certificate{CertType: ssh.HostCert, KeyId: principals[0], ValidPrincipals: principals}, string(publicKey), ttl)
	if err != nil {
		return nil, err
	}
	return []byte(signed.Line), nil
}

// SignUser certifies a public key, in the form of authorized_keys(5), for logins as any of the principals. The key id is what
// sshd writes into its log.
func (a *CA) SignUser(publicKey, keyID string, principals []string, ttl time.Duration) (*SSHCertificate, error) {
	// A certificate without principals would be good for every account.
	if len(principals) == 0 || slices.Contains(principals, "") {
		return nil, errs.New(errs.Internal, "cannot certify a key without principals")
	}
	return a.signSSH(&ssh.Certificate{
		CertType: ssh.UserCert, KeyId: keyID, ValidPrincipals: principals,
		Permissions: ssh.Permissions{Extensions: map[string]string{
			"permit-pty": "", "permit-agent-forwarding": "", "permit-port-forwarding": "", "permit-user-rc": "",
		}},
	}, publicKey, ttl)
}

func (a *CA) signSSH(cert *ssh.Certificate, publicKey string, ttl time.Duration) (*SSHCertificate, error) {
	key, err := parseSSHKey(publicKey)
	if err != nil {
		return nil, err
	}
	signer, err := a.sshSigner()
	if err != nil {
		return nil, err
	}
	now := a.config.Now()
	expires := now.Add(ttl).Truncate(time.Second)
	var serial [8]byte
	rand.Read(serial[:])
	cert.Key, cert.Serial = key, binary.BigEndian.Uint64(serial[:])
	cert.ValidAfter, cert.ValidBefore = uint64(now.Add(-sshBackdated).Unix()), uint64(expires.Unix())
	if err := cert.SignCert(rand.Reader, signer); err != nil {
		return nil, errs.New(errs.Internal, "cannot sign key: %w", err)
	}
	return &SSHCertificate{Line: keyLine(cert), Serial: cert.Serial, Principals: cert.ValidPrincipals, Expires: expires}, nil
}

// parseSSHKey accepts every key type that sshd supports, except DSA and RSA keys shorter than 2048 bits.
func parseSSHKey(line string) (ssh.PublicKey, error) {
	key, _, options, rest, err := ssh.ParseAuthorizedKey([]byte(line))
	if err != nil || len(options) > 0 || len(strings.TrimSpace(string(rest))) > 0 {
		return nil, errs.New(errs.Invalid, "cannot certify key: it is not one public key of a supported type, in the form of authorized_keys(5)").
			WithHint("pass the content of a .pub file, such as ~/.ssh/id_ed25519.pub, which ssh-keygen -t ed25519 makes")
	}
	switch key.Type() {
	case ssh.KeyAlgoRSA:
		if bits := rsaBits(key); bits < 2048 {
			return nil, errs.New(errs.Invalid, "cannot certify an RSA key of %d bits: the minimum is 2048", bits).WithHint("make another: ssh-keygen -t ed25519")
		}
	case ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521, ssh.KeyAlgoSKED25519, ssh.KeyAlgoSKECDSA256:
	default:
		return nil, errs.New(errs.Invalid, "cannot certify keys of type %s", key.Type()).WithHint("make another: ssh-keygen -t ed25519")
	}
	return key, nil
}

func rsaBits(key ssh.PublicKey) int {
	k, ok := key.(ssh.CryptoPublicKey)
	if !ok {
		return 0
	}
	public, ok := k.CryptoPublicKey().(*rsa.PublicKey)
	if !ok {
		return 0
	}
	return public.N.BitLen()
}

// sshSigner opens the active authority for ssh.
func (a *CA) sshSigner() (ssh.Signer, error) {
	records := a.config.State()
	for row := range records.Authorities() {
		if row.GetPurpose() != purposeSSH || row.GetState() != Active {
			continue
		}
		der, err := a.decrypt(records, purposeAuthority+row.GetId(), row.GetSealedKey())
		if err != nil {
			return nil, err
		}
		key, err := x509.ParsePKCS8PrivateKey(der)
		if err != nil {
			return nil, errs.New(errs.Internal, "cannot read key of authority %s", row.GetId())
		}
		signer, err := ssh.NewSignerFromKey(key)
		if err != nil {
			return nil, errs.New(errs.Internal, "cannot use key of authority %s: %w", row.GetId(), err)
		}
		return signer, nil
	}
	return nil, errs.New(errs.Unavailable, "cannot sign keys for ssh: the cluster has no authority for it yet").
		WithHint("it is made as soon as all servers have this version")
}

func keyLine(key ssh.PublicKey) string {
	return strings.TrimSuffix(string(ssh.MarshalAuthorizedKey(key)), "\n")
}
