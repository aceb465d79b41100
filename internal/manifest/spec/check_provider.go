package spec

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// checkProvider validates a provider, and records the problems in d. The rules for each kind's fields come from proto options: see
// [SettingOf] and [Traits]. The owner is the server on whose host the provider runs.
func checkProvider(d *document, p *provisionrv1.Provider) {
	if owner := Owner(p); owner != "" && wording.ToLabel(owner) != owner {
		d.addProblem(fmt.Sprintf("spec.%s.owner", ProviderKind(p)),
			"`provisionr cluster members` lists them", "%s is not the name of a member", wording.Show(owner))
	}
	for f, value := range Settings(p) {
		path, setting := "spec."+ProviderKind(p)+"."+f.JSONName(), SettingOf(f)
		// The setting is valid only with a custom endpoint, but it is set for the vendor's own cloud.
		if setting.GetNeedsEndpoint() && !value.Equal(f.Default()) && usesVendorEndpoint(p) {
			d.addProblem(path, setting.GetHint(), "%s", setting.GetFault())
		}
		switch value := value.Interface().(type) {
		case string:
			if f.Name() == regionField && usesVendorEndpoint(p) {
				checkRegion(d, path, value, Traits(p), setting.GetHint())
			}
			checkLine(d, path, value)
		case protoreflect.Message:
			if endpoint, ok := value.Interface().(*provisionrv1.Endpoint); ok {
				checkEndpoint(d, path, endpoint)
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(p.GetSpec().GetTags())) {
		lower := strings.ToLower(key)
		switch {
		case !Cloud(p):
			d.addProblem("spec.tags", "remove it", "a provider of kind %s does not support tags", ProviderKind(p))
			return
		case lower == "name" || strings.HasPrefix(lower, "provisionr-") || strings.HasPrefix(lower, "aws:"):
			d.addProblem(keyPath("spec.tags", key), "use another key", "is reserved by Provisionr or the cloud")
		}
	}
}

// checkRegion checks the name of a vendor's region, with a hint for the common mistake of giving a zone.
func checkRegion(d *document, path, region string, traits *provisionrv1.ProviderTraits, hint string) {
	if region == "" || traits.GetRegions() == "" {
		return
	}
	regionOrZone := regexp.MustCompile("^(" + traits.GetRegions() + ")(?:" + traits.GetZoneSeparator() + "[a-z])?$")
	switch match := regionOrZone.FindStringSubmatch(region); {
	case match == nil:
		d.addProblem(path, hint, "%s is not a region", wording.Show(region))
	case match[1] != region:
		d.addProblem(path, "write "+match[1]+", and put the zone in each pool's spec.placement.zones", "%s is a zone, not a region", wording.Show(region))
	}
}

func checkEndpoint(d *document, path string, e *provisionrv1.Endpoint) {
	if e == nil {
		return
	}
	const example = "for example https://cloud.example.com:8443"
	u, err := url.Parse(e.GetUrl())
	switch {
	case e.GetUrl() == "":
	case err != nil || u.Hostname() == "" || !isHost(u.Hostname()):
		d.addProblem(path+".url", example, "%s is not an http or https URL", wording.Show(e.GetUrl()))
	case u.User != nil:
		// The value is not shown: it holds a password.
		d.addProblem(path+".url", "credentials stay on the servers: see docs/reference/providers/README.md", "contains a user name or password")
	case u.RawQuery != "" || u.Fragment != "":
		d.addProblem(path+".url", example, "%s has a query or fragment", wording.Show(e.GetUrl()))
	case u.Scheme == "http" && e.GetCa() != "":
		d.addProblem(path+".ca", "use https, or remove ca", "has no effect with an http URL")
	}
	if e.GetCa() != "" {
		checkCertificates(d, path+".ca", e.GetCa())
	}
}

// checkCertificates checks that a text holds PEM certificates and nothing else; the text is never shown.
func checkCertificates(d *document, path, text string) {
	const hint = "paste the CA's certificates, from -----BEGIN CERTIFICATE----- to -----END CERTIFICATE-----"
	rest := []byte(text)
	for n := 0; ; n++ {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		switch {
		// The text has no PEM block at all, or has other text after the last block.
		case block == nil && (n == 0 || len(bytes.TrimSpace(rest)) > 0):
			d.addProblem(path, hint, "is not a PEM certificate")
			return
		case block == nil:
			return
		case strings.Contains(block.Type, "PRIVATE KEY"):
			d.addProblem(path, "remove it, and treat the key as compromised", "holds a private key")
			return
		case block.Type != "CERTIFICATE":
			d.addProblem(path, hint, "holds %s, not a certificate", wording.Show(block.Type))
			return
		}
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			d.addProblem(path, hint, "has a certificate that cannot be read: %v", err)
			return
		}
	}
}
