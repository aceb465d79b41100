package openstack

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/gophercloud/gophercloud/v2"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func env(values map[string]string) func(string) string {
	return func(name string) string { return values[name] }
}

func TestCredentialsFromEnvironment(t *testing.T) {
	base := map[string]string{"OS_AUTH_URL": "https://keystone/v3"}
	with := func(pairs ...string) map[string]string {
		m := map[string]string{}
		maps.Copy(m, base)
		for n := 0; n < len(pairs); n += 2 {
			m[pairs[n]] = pairs[n+1]
		}
		return m
	}
	for _, test := range []struct {
		name      string
		env       map[string]string
		wantScope *gophercloud.AuthScope
		wantErr   string
	}{
		{"nothing", nil, nil, "there is no auth_url"},
		{"no user", base, nil, "neither an application credential nor a user"},
		{"no password", with("OS_USERNAME", "u"), nil, "no password"},
		{"no secret", with("OS_APPLICATION_CREDENTIAL_ID", "i"), nil, "no secret"},
		{"credential by name", with("OS_APPLICATION_CREDENTIAL_NAME", "i", "OS_APPLICATION_CREDENTIAL_SECRET", "hush"), nil, "needs its user"},
		{"application credential", with("OS_APPLICATION_CREDENTIAL_ID", "i", "OS_APPLICATION_CREDENTIAL_SECRET", "hush"), nil, ""},
		{"project by name",
			with("OS_USERNAME", "u", "OS_PASSWORD", "hush", "OS_PROJECT_NAME", "p", "OS_USER_DOMAIN_NAME", "ud", "OS_PROJECT_DOMAIN_NAME", "pd"),
			&gophercloud.AuthScope{ProjectName: "p", DomainName: "pd"}, ""},
		{"one domain for both", with("OS_USERNAME", "u", "OS_PASSWORD", "hush", "OS_PROJECT_NAME", "p", "OS_USER_DOMAIN_NAME", "ud"),
			&gophercloud.AuthScope{ProjectName: "p", DomainName: "ud"}, ""},
		{"project by id", with("OS_USERNAME", "u", "OS_PASSWORD", "hush", "OS_PROJECT_ID", "p", "OS_PROJECT_NAME", "n", "OS_USER_DOMAIN_ID", "d"),
			&gophercloud.AuthScope{ProjectID: "p"}, ""},
		{"token", with("OS_TOKEN", "hush", "OS_PROJECT_ID", "p"), &gophercloud.AuthScope{ProjectID: "p"}, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := testProvider(t)
			p.getenv = env(test.env)
			a, err := p.credentials()
			if test.wantErr != "" {
				if provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), test.wantErr) {
					t.Fatalf("got %v, want Unauthorized with %q", err, test.wantErr)
				}
				if !strings.Contains(err.Error(), "OS_ variables") || strings.Contains(err.Error(), "hush") {
					t.Errorf("got %q, want an error that mentions the OS_ variables and quotes no secret", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(test.wantScope, a.auth.Scope); diff != "" {
				t.Error(diff)
			}
			if a.auth.AllowReauth == (test.env["OS_TOKEN"] != "") || a.endpoint.Availability != gophercloud.AvailabilityPublic {
				t.Errorf("AllowReauth = %t, endpoint = %+v; want reauthentication unless a token is given, and the public interface",
					a.auth.AllowReauth, a.endpoint)
			}
		})
	}
}

func TestCredentialsFromFiles(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"clouds.yaml": "clouds:\n  c:\n    region_name: r1\n    interface: internal\n" +
			"    auth: {auth_url: http://k/v3, username: u, project_name: p, user_domain_name: d}\n",
		"secure.yaml": "clouds:\n  c: {auth: {password: hush}}\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("OS_CLIENT_CONFIG_FILE", filepath.Join(dir, "clouds.yaml"))
	for _, name := range []string{"OS_CLOUD", "OS_REGION_NAME", "OS_INTERFACE"} {
		t.Setenv(name, "")
	}
	p := testProvider(t)
	p.spec = &provisionrv1.OpenstackProvider{Cloud: "c"}
	a, err := p.credentials()
	if err != nil {
		t.Fatal(err)
	}
	if a.auth.Password != "hush" || a.endpoint.Region != "r1" || a.endpoint.Availability != gophercloud.AvailabilityInternal {
		t.Errorf("endpoint = %+v, want r1 and internal, and the password from secure.yaml", a.endpoint)
	}
	// The provider's spec overrides the files.
	p.spec = &provisionrv1.OpenstackProvider{Cloud: "c", Region: "r2", Interface: "admin", Identity: &provisionrv1.Endpoint{Url: "https://other/v3"}}
	a, err = p.credentials()
	overridden := a.endpoint.Region == "r2" && a.endpoint.Availability == gophercloud.AvailabilityAdmin
	if err != nil || !overridden || a.auth.IdentityEndpoint != "https://other/v3" {
		t.Errorf("got %+v, %s, %v; want the spec's region, interface and identity endpoint", a.endpoint, a.auth.IdentityEndpoint, err)
	}
	p.spec.Identity.Ca = "no certificate"
	if _, err := p.credentials(); provider.KindOf(err) != provider.Invalid {
		t.Errorf("malformed CA: got %v, want Invalid", err)
	}
	p.spec = &provisionrv1.OpenstackProvider{Cloud: "d"}
	if _, err := p.credentials(); provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), `"d" not found`) {
		t.Errorf("unknown cloud: got %v, want Unauthorized with the cloud's name", err)
	}
}

func TestWhereCloudsFileIsSought(t *testing.T) {
	for want, variables := range map[string]map[string]string{
		"./clouds.yaml /etc/openstack/clouds.yaml":                                  nil,
		"./clouds.yaml /h/.config/openstack/clouds.yaml /etc/openstack/clouds.yaml": {"HOME": "/h"},
		"./clouds.yaml /x/openstack/clouds.yaml /etc/openstack/clouds.yaml":         {"HOME": "/h", "XDG_CONFIG_HOME": "/x"},
		"/c.yaml": {"HOME": "/h", "OS_CLIENT_CONFIG_FILE": "/c.yaml"},
	} {
		p := Provider{getenv: env(variables)}
		if got := strings.Join(p.cloudsFiles(), " "); got != want {
			t.Errorf("with %v: got %s, want %s", variables, got, want)
		}
	}
}

func TestWithGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		longer, stop := withGracePeriod(ctx, time.Second)
		defer stop()
		cancel()
		time.Sleep(999 * time.Millisecond)
		synctest.Wait()
		if longer.Err() != nil {
			t.Error("the context ended before the grace period was over")
		}
		time.Sleep(time.Millisecond)
		synctest.Wait()
		if longer.Err() == nil {
			t.Error("the context did not end after the grace period")
		}
	})
}

func TestMalformedCloudsFileIsNotQuoted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "clouds.yaml")
	t.Setenv("OS_CLIENT_CONFIG_FILE", path)
	for auth, want := range map[string]string{"{password: *hush}": "not valid YAML", "hush": "line 3"} {
		if err := os.WriteFile(path, []byte("clouds:\n  c:\n    auth: "+auth+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		p := testProvider(t)
		p.spec = &provisionrv1.OpenstackProvider{Cloud: "c"}
		if _, err := p.credentials(); err == nil || strings.Contains(err.Error(), "hush") || !strings.Contains(err.Error(), want) {
			t.Errorf("auth: %s: got %v, want %q without the secret", auth, err, want)
		}
	}
}
