package aws

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	smithy "github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/provisionr/provisionr/server/provider"
)

// kindByCode maps error codes to kinds ("Error codes for the Amazon EC2 API", Amazon EC2 Developer Guide; "Common errors" of Systems
// Manager and STS). Codes not listed here are classified by pattern in kindOfCode.
var kindByCode = map[string]provider.ErrorKind{
	// Capacity is lacking for now or in this zone; another choice may succeed.
	codeNoSpotRole:                         provider.NoCapacity,
	"InsufficientAddressCapacity":          provider.NoCapacity,
	"InsufficientCapacity":                 provider.NoCapacity,
	"InsufficientFreeAddressesInSubnet":    provider.NoCapacity,
	"InsufficientHostCapacity":             provider.NoCapacity,
	"InsufficientInstanceCapacity":         provider.NoCapacity,
	"InsufficientReservedInstanceCapacity": provider.NoCapacity,
	"InsufficientVolumeCapacity":           provider.NoCapacity,
	"MaxSpotInstanceCountExceeded":         provider.NoCapacity,
	"SpotMaxPriceTooLow":                   provider.NoCapacity,
	"UnfulfillableCapacity":                provider.NoCapacity,
	"Unsupported":                          provider.NoCapacity, // also: the type is not offered in this zone
	"UnsupportedHibernationConfiguration":  provider.NoCapacity,
	"VolumeTypeNotAvailableInZone":         provider.NoCapacity,

	// The account's limits.
	"AddressLimitExceeded":                    provider.QuotaExceeded,
	"InstanceLimitExceeded":                   provider.QuotaExceeded,
	"MaxIOPSLimitExceeded":                    provider.QuotaExceeded,
	"NetworkInterfaceLimitExceeded":           provider.QuotaExceeded,
	"PrivateIpAddressLimitExceeded":           provider.QuotaExceeded,
	"ResourceCountExceeded":                   provider.QuotaExceeded,
	"ResourceLimitExceeded":                   provider.QuotaExceeded,
	"RulesPerSecurityGroupLimitExceeded":      provider.QuotaExceeded,
	"SecurityGroupLimitExceeded":              provider.QuotaExceeded,
	"SecurityGroupsPerInstanceLimitExceeded":  provider.QuotaExceeded,
	"SecurityGroupsPerInterfaceLimitExceeded": provider.QuotaExceeded,
	"VcpuLimitExceeded":                       provider.QuotaExceeded,
	"VolumeIOPSLimit":                         provider.QuotaExceeded,
	"VolumeLimitExceeded":                     provider.QuotaExceeded,

	// Requests that can never succeed.
	"InstanceCreditSpecificationNotSupported": provider.Invalid,
	"EncryptedVolumesNotSupported":            provider.Invalid,
	"DefaultVpcDoesNotExist":                  provider.Invalid,
	"DefaultSubnetDoesNotExistInAZ":           provider.Invalid,
	"MalformedQueryString":                    provider.Invalid,
	"MissingAction":                           provider.Invalid,
	"MissingInput":                            provider.Invalid,
	"MissingParameter":                        provider.Invalid,
	"NonEBSInstance":                          provider.Invalid,
	"OperationNotPermitted":                   provider.Invalid,
	"RequestResourceCountExceeded":            provider.Invalid,
	"TagLimitExceeded":                        provider.Invalid,
	"UnknownParameter":                        provider.Invalid,
	"UnsupportedInstanceTypeOnHost":           provider.Invalid,
	"UnsupportedOperation":                    provider.Invalid,
	"VPCIdNotSpecified":                       provider.Invalid,
	"VPCResourceNotSpecified":                 provider.Invalid,
	"ValidationError":                         provider.Invalid,
	"ValidationException":                     provider.Invalid,

	"ParameterNotFound":        provider.NotFound,
	"ParameterVersionNotFound": provider.NotFound,

	// Authentication and authorization.
	"AccessDenied":                        provider.Unauthorized,
	"AccessDeniedException":               provider.Unauthorized,
	"AccountDisabled":                     provider.Unauthorized,
	"AuthFailure":                         provider.Unauthorized,
	"Blocked":                             provider.Unauthorized,
	"ExpiredToken":                        provider.Unauthorized,
	"ExpiredTokenException":               provider.Unauthorized,
	"IncompleteSignature":                 provider.Unauthorized,
	"IncompleteSignatureException":        provider.Unauthorized,
	"InvalidClientTokenId":                provider.Unauthorized,
	"InvalidSecurity":                     provider.Unauthorized,
	"MissingAuthenticationToken":          provider.Unauthorized,
	"MissingAuthenticationTokenException": provider.Unauthorized,
	"NotAuthorized":                       provider.Unauthorized,
	"OptInRequired":                       provider.Unauthorized,
	"PendingVerification":                 provider.Unauthorized,
	"RegionDisabledException":             provider.Unauthorized,
	"SignatureDoesNotMatch":               provider.Unauthorized,
	"UnauthorizedOperation":               provider.Unauthorized,
	"UnrecognizedClientException":         provider.Unauthorized,

	// Too many calls.
	"EC2ThrottledException":     provider.RateLimited,
	"PriorRequestNotComplete":   provider.RateLimited,
	"RequestLimitExceeded":      provider.RateLimited,
	"RequestThrottled":          provider.RateLimited,
	"RequestThrottledException": provider.RateLimited,
	"SlowDown":                  provider.RateLimited,
	"Throttling":                provider.RateLimited,
	"ThrottlingException":       provider.RateLimited,
	"ThrottledException":        provider.RateLimited,
	"TooManyRequestsException":  provider.RateLimited,

	// A conflicting state that may be temporary, or the result of an earlier call.
	"DependencyViolation":          provider.Unknown,
	"IdempotentInstanceTerminated": provider.Unknown,
	"IdempotentParameterMismatch":  provider.Unknown,
	"IncorrectInstanceState":       provider.Unknown,
	"IncorrectState":               provider.Unknown,
	"InvalidState":                 provider.Unknown,
	"InvalidStateTransition":       provider.Unknown,
	"RequestExpired":               provider.Unknown, // the SDK learns the clock's offset from it
}

// codeNoSpotRole means that EC2 may not create the role needed for an account's first spot instance ("Service-linked role for Spot
// Instance requests", EC2 User Guide). An on-demand launch may still succeed.
const codeNoSpotRole = "AuthFailure.ServiceLinkedRoleCreationNotPermitted"

// kindOfCode classifies an AWS error code. status is the HTTP status, or 0 if unknown.
func kindOfCode(code string, status int) provider.ErrorKind {
	if kind, ok := kindByCode[code]; ok {
		return kind
	}
	switch {
	case status == http.StatusTooManyRequests:
		return provider.RateLimited
	case status >= http.StatusInternalServerError:
		return provider.Unknown
	case strings.HasSuffix(code, ".NotFound"), strings.HasSuffix(code, ".Unknown"):
		return provider.NotFound
	case strings.HasSuffix(code, ".Duplicate"), strings.HasSuffix(code, "InUse"):
		return provider.Unknown
	case strings.HasPrefix(code, "Invalid"), strings.HasPrefix(code, "Malformed"):
		return provider.Invalid
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return provider.Unauthorized
	}
	return provider.Unknown
}

// codeOf returns the error code of AWS in err, and the HTTP status of its response; "" and 0 if there is none.
func codeOf(err error) (code string, status int) {
	if response, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && response.HTTPResponse() != nil {
		status = response.HTTPStatusCode()
	}
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		code = api.ErrorCode()
	}
	return code, status
}

// hasCode reports whether err is an AWS error response with one of the codes.
func hasCode(err error, codes ...string) bool {
	got, _ := codeOf(err)
	return slices.Contains(codes, got)
}

// unimplemented reports whether err means that the server does not implement the action, as is possible with a third-party
// EC2-compatible server. If so, it logs a warning, once, with the consequence: the caller's description of its fallback.
func (p *Provider) unimplemented(ctx context.Context, err error, consequence string) bool {
	code, status := codeOf(err)
	switch code {
	case "InvalidAction", "UnknownAction", "UnknownOperationException", "UnsupportedAction", "NotImplemented", "NotImplementedException":
	default:
		missing := status == http.StatusNotFound && kindOfCode(code, status) != provider.NotFound // EC2 reports missing resources with status 400
		if !missing && status != http.StatusNotImplemented && status != http.StatusMethodNotAllowed {
			return false
		}
	}
	p.warnOnce(ctx, "the server lacks an action: "+consequence, "answer", code, "status", status)
	return true
}

// warnOnce logs each distinct warning only once.
func (p *Provider) warnOnce(ctx context.Context, text string, args ...any) {
	if _, logged := p.warned.LoadOrStore(text, true); !logged {
		p.log.WarnContext(ctx, text, args...)
	}
}

// classify converts an SDK error to a provider error. operation describes the failed call, such as "list instances".
func (p *Provider) classify(ctx context.Context, operation string, err error) error {
	var providerErr *provider.Error
	var credentialsErr *credentialsError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return provider.Errorf(provider.Unknown, "cannot %s: the call was cut off: %w", operation, ctx.Err())
	case errors.As(err, &providerErr):
		return &provider.Error{
			Kind: providerErr.Kind, Message: "cannot " + operation + ": " + providerErr.Message, After: providerErr.After, Err: providerErr,
		}
	case errors.As(err, &credentialsErr):
		return p.unauthorized("there are no usable credentials")
	}
	code, status := codeOf(err)
	if code == "" && status < http.StatusBadRequest {
		return provider.Errorf(provider.Unknown, "cannot %s: %w", operation, transportError{err})
	}
	switch kind := kindOfCode(code, status); kind {
	case provider.Unauthorized:
		return p.accessError(operation, err, code, status)
	case provider.RateLimited:
		text := fmt.Sprintf("cannot %s: too many calls (%s)", operation, code)
		return &provider.Error{Kind: kind, Message: text, After: p.throttleBackoff.last(), Err: err}
	default:
		return &provider.Error{Kind: kind, Message: fmt.Sprintf("cannot %s: %s", operation, errorMessage(err, code, status)), Err: err}
	}
}

// accessError distinguishes invalid credentials, missing permissions and account restrictions ("Error codes for the Amazon EC2 API",
// Amazon EC2 Developer Guide). It quotes only messages that cannot contain a signed request.
func (p *Provider) accessError(operation string, err error, code string, status int) error {
	awsMessage := errorMessage(err, code, status)
	switch code {
	case "UnauthorizedOperation", "AccessDenied", "AccessDeniedException":
		return provider.Errorf(provider.Unauthorized, "cannot %s: the credentials are valid, but may not do that: %s; "+
			"allow it in their policy: the documentation of provider aws names all permissions", operation, awsMessage)
	case "OptInRequired", "PendingVerification", "Blocked", "AccountDisabled", "RegionDisabledException":
		return provider.Errorf(provider.Unauthorized, "cannot %s: the credentials are valid, but the account has no access to that: %s; "+
			"its owner must subscribe to the image or service, or complete the account, in the AWS console", operation, awsMessage)
	case "AuthFailure":
		if strings.Contains(awsMessage, "Not authorized for") {
			return provider.Errorf(provider.Invalid, "cannot %s: %s: it belongs to another account, which must share it", operation, awsMessage)
		}
	}
	return p.unauthorized("they are refused: " + code)
}

// transportError is a failure without a usable response. It shows only the innermost cause, because the SDK's message quotes the whole
// request.
type transportError struct{ err error }

func (t transportError) Unwrap() error { return t.err }

func (t transportError) Error() string {
	if send, ok := errors.AsType[*smithyhttp.RequestSendError](t.err); ok {
		return "no answer: " + send.Err.Error()
	}
	if unread, ok := errors.AsType[*smithy.DeserializationError](t.err); ok {
		return "the answer cannot be read: " + unread.Err.Error()
	}
	if operation, ok := errors.AsType[*smithy.OperationError](t.err); ok {
		return operation.Err.Error()
	}
	return t.err.Error()
}

// errorMessage returns AWS's error message, shortened and without the encoded authorization message, which is kilobytes of opaque text.
func errorMessage(err error, code string, status int) string {
	var api smithy.APIError
	if !errors.As(err, &api) {
		return fmt.Sprintf("answer %d could not be read", status)
	}
	text, _, _ := strings.Cut(api.ErrorMessage(), "Encoded authorization failure message")
	text = strings.TrimRight(strings.TrimSpace(text), ".")
	const maxLength = 300
	if len(text) > maxLength {
		text = strings.ToValidUTF8(text[:maxLength], "") + "..."
	}
	if text == "" {
		return code
	}
	return code + ": " + text
}

// unauthorized returns the error for missing or rejected credentials, which lists where credentials were looked for. It omits AWS's own
// message, because for a wrong signature that message quotes the signed request, including the session token.
func (p *Provider) unauthorized(problem string) error {
	spec := p.config.Spec
	profile := "of AWS_PROFILE or default"
	if spec.GetProfile() != "" {
		profile = fmt.Sprintf("%q", spec.GetProfile())
	}
	chain := "environment, shared configuration profile " + profile + ", container, instance metadata"
	if spec.GetRoleArn() != "" {
		chain += ", then role " + spec.GetRoleArn()
	}
	return provider.Errorf(provider.Unauthorized, "provider aws has no access to region %s: credentials were looked for in %s: %s; "+
		"give the servers credentials there, with the permissions that the documentation of provider aws names", spec.GetRegion(), chain, problem)
}
