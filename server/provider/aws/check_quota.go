package aws

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/smithy-go"

	"github.com/provisionr/provisionr/server/provider"
)

const (
	// quotaTimeout is short, because a private network may have no route to Service Quotas.
	quotaTimeout = 5 * time.Second
	// maxQuotaResponse limits the size of a GetServiceQuota response, in bytes. Real responses are about 1 KiB.
	maxQuotaResponse = 64 << 10
)

// vCPUQuota has the code and the name of a quota of EC2 in Service Quotas.
type vCPUQuota struct{ code, name string }

// The vCPU quotas of the standard instance families ("Amazon EC2 instance type quotas", Amazon EC2 Instance Types).
var (
	onDemandVCPUs = vCPUQuota{"L-1216C47A", "Running On-Demand Standard (A, C, D, H, I, M, R, T, Z) instances"}
	spotVCPUs     = vCPUQuota{"L-34B43A08", "All Standard (A, C, D, H, I, M, R, T, Z) Spot Instance Requests"}
	// isStandard reports whether an instance type counts against these quotas. Families such as inf, trn, hpc, dl and mac have their
	// own.
	isStandard = regexp.MustCompile(`^([acdhimrtz]|im|is)[0-9]`).MatchString
)

// checkVCPUQuota records whether the vCPU quota of the pool's preferred instance type has room for the new machines, in addition to all
// instances that are running in the account.
func (c *accountCheck) checkVCPUQuota(ctx context.Context, running []types.Instance, newMachines int) {
	const console = "Service Quotas > Amazon EC2 in the AWS console"
	quota := onDemandVCPUs
	if c.choice.GetSpot() {
		quota = spotVCPUs
	}
	switch {
	case c.choice == nil:
		c.findings.Unknown(provider.Quota, "vCPUs", "no type was found")
		return
	case c.thirdParty:
		c.findings.Unknown(provider.Quota, "vCPUs", "a server that is not AWS's has no Service Quotas")
		return
	case !isStandard(c.choice.GetType()):
		c.findings.Unknown(provider.Quota, "vCPUs", "the family of "+c.choice.GetType()+" has its own quota, which may be 0: see "+console)
		return
	}
	limit, err := c.fetchQuota(ctx, quota.code)
	if err != nil {
		c.findings.Unknown(provider.Quota, quota.name, c.classify(ctx, "read the quota", err).Error()+"; see "+console)
		return
	}
	all, err := c.instanceTypes(ctx)
	if err != nil {
		c.findings.Unknown(provider.Quota, quota.name, err.Error())
		return
	}
	cpus := map[types.InstanceType]int64{}
	for _, t := range all {
		cpus[t.InstanceType] = int64(typeOf(t, nil).CPUs)
	}
	var used int64
	for _, i := range running {
		isSpot := i.InstanceLifecycle == types.InstanceLifecycleTypeSpot
		if isStandard(string(i.InstanceType)) && isSpot == c.choice.GetSpot() {
			used += cpus[i.InstanceType]
		}
	}
	needed := int64(newMachines) * int64(c.choice.GetCpus())
	remedy := "request more vCPUs under " + console + ", quota " + quota.code
	if used+needed > limit && c.wish.GetSpot().GetFallback() {
		detail := fmt.Sprintf("%d of %d in use, %d needed: the rest would run on demand", used, limit, needed)
		c.findings.Warn(provider.Quota, quota.name, detail, remedy)
		return
	}
	c.findings.Room(quota.name, used, limit, needed, remedy)
}

// fetchQuota returns the value of an EC2 quota from GetServiceQuota (Service Quotas API Reference). It builds and signs the request by
// hand, because one request does not justify a dependency on another SDK module.
func (p *connected) fetchQuota(ctx context.Context, code string) (int64, error) {
	if err := p.limiter.Wait(ctx, "servicequotas:GetServiceQuota"); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, quotaTimeout)
	defer cancel()
	options := p.ec2.Options()
	credentials, err := options.Credentials.Retrieve(ctx)
	if err != nil {
		return 0, err
	}
	// Derive the host of Service Quotas from EC2's, because both are in the domain of the region's partition.
	ec2Endpoint, err := options.EndpointResolverV2.ResolveEndpoint(ctx, ec2.EndpointParameters{Region: awssdk.String(options.Region)})
	if err != nil {
		return 0, err
	}
	body := fmt.Appendf(nil, `{"ServiceCode":"ec2","QuotaCode":%q}`, code)
	const service = "servicequotas"
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+service+strings.TrimPrefix(ec2Endpoint.URI.Host, "ec2")+"/",
		bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	r.Header.Set("X-Amz-Target", "ServiceQuotasV20190624.GetServiceQuota")
	sum := sha256.Sum256(body)
	if err := v4.NewSigner().SignHTTP(ctx, credentials, r, hex.EncodeToString(sum[:]), service, options.Region, time.Now()); err != nil {
		return 0, err
	}
	response, err := options.HTTPClient.Do(r)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	return readQuota(io.LimitReader(response.Body, maxQuotaResponse))
}

// readQuota returns a quota's value, or AWS's error without its message, which may quote the signed request.
func readQuota(body io.Reader) (int64, error) {
	var response struct {
		Quota struct{ Value *float64 }
		Type  string `json:"__type"`
	}
	err := json.NewDecoder(body).Decode(&response)
	switch value := response.Quota.Value; {
	case response.Type != "":
		return 0, &smithy.GenericAPIError{Code: response.Type[strings.LastIndex(response.Type, "#")+1:]}
	case err != nil || value == nil || *value < 0:
		return 0, provider.Errorf(provider.Unknown, "the answer has no value")
	default:
		return int64(min(*value, 1<<53)), nil
	}
}
