package openstack

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/config/clouds"

	"github.com/provisionr/provisionr/server/provider"
)

// loginOptions contains the credentials and endpoint options for a login.
type loginOptions struct {
	auth     gophercloud.AuthOptions
	endpoint gophercloud.EndpointOpts
	tls      *tls.Config
	// source describes where the credentials were looked for, for error messages.
	source string
}

// credentials looks up the login options as OpenStack's own clients do: in the named cloud's entry in clouds.yaml and secure.yaml, or
// else in the OS_ variables. The provider's spec overrides the identity endpoint, region, interface and certificates.
func (p *Provider) credentials() (loginOptions, error) {
	var a loginOptions
	var err error
	cloud := cmp.Or(p.spec.GetCloud(), p.getenv("OS_CLOUD"))
	if cloud != "" {
		files := p.cloudsFiles()
		a.source = "cloud " + cloud + " of clouds.yaml and secure.yaml in " + strings.Join(files, " or ")
		a.auth, a.endpoint, a.tls, err = clouds.Parse(clouds.WithCloudName(cloud), clouds.WithLocations(files...))
		if err != nil {
			return a, a.unusableError("it cannot be read: " + redactYAMLError(err))
		}
	} else {
		a.source = "no cloud is named by the provider or OS_CLOUD; the OS_ variables"
		if err = a.fromEnvironment(p.getenv); err != nil {
			return a, err
		}
	}
	a.auth.IdentityEndpoint = cmp.Or(p.spec.GetIdentity().GetUrl(), a.auth.IdentityEndpoint)
	a.endpoint.Region = cmp.Or(p.spec.GetRegion(), a.endpoint.Region)
	a.endpoint.Availability = cmp.Or(gophercloud.Availability(p.spec.GetInterface()), a.endpoint.Availability, gophercloud.AvailabilityPublic)
	if ca := p.spec.GetIdentity().GetCa(); ca != "" {
		if err := a.setRootCAs([]byte(ca), "the provider's identity.ca"); err != nil {
			return a, err
		}
	}
	a.auth.AllowReauth = a.auth.TokenID == ""
	return a, a.validate()
}

// cloudsFiles lists where clouds.yaml may be. Given this list, the library reads the secure.yaml beside the first file that exists.
// Without it, the library would search for secure.yaml separately, and could take the password of another installation.
func (p *Provider) cloudsFiles() []string {
	if file := p.getenv("OS_CLIENT_CONFIG_FILE"); file != "" {
		return []string{file}
	}
	files := []string{"./clouds.yaml"}
	if config := p.getenv("XDG_CONFIG_HOME"); config != "" {
		files = append(files, filepath.Join(config, "openstack", "clouds.yaml"))
	} else if home := p.getenv("HOME"); home != "" {
		files = append(files, filepath.Join(home, ".config", "openstack", "clouds.yaml"))
	}
	return append(files, "/etc/openstack/clouds.yaml")
}

var yamlLine = regexp.MustCompile(`line [0-9]+`)

// redactYAMLError keeps only the line number of a YAML parser's error, because the rest may quote a password.
func redactYAMLError(err error) string {
	_, detail, found := strings.Cut(err.Error(), "yaml: ")
	if !found {
		return err.Error()
	}
	return "a file is not valid YAML (check " + cmp.Or(yamlLine.FindString(detail), "that passwords are quoted") + ")"
}

func (a *loginOptions) unusableError(why string) error {
	return provider.Errorf(provider.Unauthorized, "openstack: there are no usable credentials (%s): %s; "+
		"in the servers' clouds.yaml or OS_ variables, set an auth_url and an application credential or a user with a project",
		a.source, why)
}

// validate reports missing credentials more clearly than Keystone would.
func (a *loginOptions) validate() error {
	o := a.auth
	switch {
	case o.IdentityEndpoint == "":
		return a.unusableError("there is no auth_url")
	case o.TokenID != "":
	case o.ApplicationCredentialID != "" || o.ApplicationCredentialName != "":
		if o.ApplicationCredentialSecret == "" {
			return a.unusableError("the application credential has no secret")
		}
		if o.ApplicationCredentialID == "" && o.UserID == "" && o.Username == "" {
			return a.unusableError("an application credential that is given by name needs its user")
		}
	case o.UserID == "" && o.Username == "":
		return a.unusableError("there is neither an application credential nor a user")
	case o.Password == "" && o.Passcode == "":
		return a.unusableError("the user has no password")
	}
	return nil
}

// fromEnvironment reads the variables that python-openstackclient documents; gophercloud's own reader lacks the domains of
// user and project.
func (a *loginOptions) fromEnvironment(getenv func(string) string) error {
	first := func(name, other string) string { return cmp.Or(getenv(name), getenv(other)) }
	a.auth = gophercloud.AuthOptions{
		IdentityEndpoint: getenv("OS_AUTH_URL"), UserID: first("OS_USER_ID", "OS_USERID"), Username: getenv("OS_USERNAME"),
		Password: getenv("OS_PASSWORD"), Passcode: getenv("OS_PASSCODE"), TokenID: first("OS_TOKEN", "OS_AUTH_TOKEN"),
		TenantID: first("OS_PROJECT_ID", "OS_TENANT_ID"), TenantName: first("OS_PROJECT_NAME", "OS_TENANT_NAME"),
		DomainID: first("OS_USER_DOMAIN_ID", "OS_DOMAIN_ID"), DomainName: first("OS_USER_DOMAIN_NAME", "OS_DOMAIN_NAME"),
		ApplicationCredentialID: getenv("OS_APPLICATION_CREDENTIAL_ID"), ApplicationCredentialName: getenv("OS_APPLICATION_CREDENTIAL_NAME"),
		ApplicationCredentialSecret: getenv("OS_APPLICATION_CREDENTIAL_SECRET"),
	}
	// Keystone refuses both an id and a name.
	if a.auth.DomainID != "" {
		a.auth.DomainName = ""
	}
	switch {
	case a.auth.TenantID != "":
		a.auth.TenantName = ""
		a.auth.Scope = &gophercloud.AuthScope{ProjectID: a.auth.TenantID}
	case a.auth.TenantName != "":
		a.auth.Scope = &gophercloud.AuthScope{ProjectName: a.auth.TenantName}
		switch id, name := getenv("OS_PROJECT_DOMAIN_ID"), getenv("OS_PROJECT_DOMAIN_NAME"); {
		case id != "":
			a.auth.Scope.DomainID = id
		case name != "":
			a.auth.Scope.DomainName = name
		default:
			a.auth.Scope.DomainID, a.auth.Scope.DomainName = a.auth.DomainID, a.auth.DomainName
		}
	}
	a.endpoint.Region = getenv("OS_REGION_NAME")
	a.endpoint.Availability = gophercloud.Availability(strings.TrimSuffix(first("OS_INTERFACE", "OS_ENDPOINT_TYPE"), "URL"))
	if file := getenv("OS_CACERT"); file != "" {
		pem, err := os.ReadFile(file)
		if err != nil {
			return a.unusableError("OS_CACERT: " + err.Error())
		}
		return a.setRootCAs(pem, "OS_CACERT")
	}
	return nil
}

// setRootCAs replaces the trusted root certificates.
func (a *loginOptions) setRootCAs(pem []byte, from string) error {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return provider.Errorf(provider.Invalid, "openstack: %s has no certificate in PEM format", from)
	}
	if a.tls == nil {
		a.tls = &tls.Config{}
	}
	a.tls.RootCAs = roots
	return nil
}
