package vsphere

import (
	"context"
	"encoding/pem"
	"io"
	"log"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/e2e/support/vspheretest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func (l *lab) wantSessions(when string, want int) {
	l.t.Helper()
	if got := l.Sessions(); got != want {
		l.t.Errorf("%s there are %d sessions, want %d", when, got, want)
	}
}

// After a session expires, concurrent calls share one new session. Stopping the provider logs it out.
func TestOneSessionThroughExpiryUntilDropped(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.launch(l.request(newWish()))
		l.ExpireSessions()
		var lists sync.WaitGroup
		for range 8 {
			lists.Go(func() {
				if all := l.list(); len(all) != 1 {
					t.Errorf("after the expiry the list has %v, want the machine", all)
				}
			})
		}
		lists.Wait()
		l.wantSessions("after the expiry", 1)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		l.must(l.p.Run(ctx))
		l.wantSessions("after the provider's end", 0)
	})
}

func TestSessionMayExpireDuringALaunch(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		// Expire the session before the first call of each API method, except Login.
		expired := map[string]bool{"Login": true}
		l.beforeCall = func(method string) {
			if !expired[method] {
				expired[method] = true
				l.ExpireSessions()
			}
		}
		if l.launch(l.request(wishWithKeptDisk())); len(l.Machines()) != 1 {
			t.Errorf("got %d clones, want 1", len(l.Machines()))
		}
	})
}

func TestIdleProviderLogsOut(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.p.api.idleTimeout = idleTimeout
		for range 3 {
			l.list()
			time.Sleep(idleTimeout / 2)
			l.wantSessions("in use", 1)
		}
		time.Sleep(idleTimeout)
		l.wantSessions("when idle", 0)
		l.list()
	})
}

func TestRefusedLoginIsNotRepeatedAtOnce(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		// Only the first login is rejected, so the second error must come from the cache.
		l.Inject("Login", &types.InvalidLogin{}, 0, 1)
		for range 2 {
			_, err := l.p.Account(t.Context())
			l.wantError(err, provider.Unauthorized, "VSPHERE_PASSWORD")
		}
		time.Sleep(loginBackoff)
		l.list()
	})
}

func TestUnreadableFolderIsNotEmpty(t *testing.T) {
	denied := types.LocalizedMethodFault{Fault: &types.NoPermission{}}
	forbidden := types.ObjectContent{MissingSet: []types.MissingProperty{{Fault: denied}}}
	if _, err := objectOf(forbidden, true); err == nil {
		t.Error("unreadable folder: got no error, so it would look empty")
	}
	if _, err := objectOf(forbidden, false); err != nil {
		t.Errorf("unreadable VM in the folder: got %v, want it to be ignored", err)
	}
}

func TestCredentialsNeedEncryption(t *testing.T) {
	for _, url := range []string{"", "http://vcenter.test", "https://user:secret@vcenter.test"} {
		_, err := New(Config{ClusterID: "c1", Spec: &provisionrv1.VsphereProvider{Vcenter: &provisionrv1.Endpoint{Url: url}}})
		if provider.KindOf(err) != provider.Invalid || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want invalid", url, err)
		}
	}
}

// TestKind uses TLS on loopback and the process's environment, as a server does.
func TestKind(t *testing.T) {
	t.Setenv("VSPHERE_USER_LAB", vspheretest.User)
	t.Setenv("VSPHERE_PASSWORD_LAB", vspheretest.Password)
	server := httptest.NewUnstartedServer(vspheretest.New(t))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	account := func(ca []byte) (string, error) {
		spec := &provisionrv1.VsphereProvider{Vcenter: &provisionrv1.Endpoint{Url: server.URL, Ca: string(ca)}, Credentials: "LAB"}
		p, err := Kind().New(provider.Env{ClusterID: "c1"}, &provisionrv1.Provider{
			Spec: &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Vsphere{Vsphere: spec}},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer p.(*Provider).api.logout()
		return provider.AccountOf(t.Context(), p)
	}
	if _, err := account(nil); provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), "vcenter.ca") {
		t.Errorf("with an unknown certificate: got %v, want a hint at vcenter.ca", err)
	}
	got, err := account(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	if err != nil || !strings.Contains(got, "/group-") {
		t.Errorf("got %q, %v, want a vCenter and a folder", got, err)
	}
}
