package ec2test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/e2e/support/ec2test/model"
)

// handler runs an action whose parameters have been validated against the model, which is AWS's machine-readable description of its
// API.
type handler func(*call) (any, *apiError)

// newHandler returns a handler that decodes the request's parameters into a T and calls f. T's fields are named after the model's
// members. A parameter without a field is not implemented, and is recorded as a violation, which fails the test.
func newHandler[T any](f func(*call, *T) (any, *apiError)) handler {
	return func(c *call) (any, *apiError) {
		data, err := json.Marshal(c.params)
		if err != nil {
			return nil, newAPIError("InternalError", "%v", err)
		}
		in := new(T)
		decoder := json.NewDecoder(bytes.NewReader(data))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(in); err != nil {
			c.server.recordViolation(c, "UnsupportedOperation", "not implemented here: "+err.Error())
			return nil, newAPIError("UnsupportedOperation", "This server does not implement: %v", err)
		}
		return f(c, in)
	}
}

// check validates a request against the model and returns its handler.
func (c *call) check(body []byte) (handler, *apiError) {
	s := c.server
	if c.json != nil {
		return c.checkJSON(body)
	}
	service, handlers := s.models.EC2, ec2Actions()
	if c.service == "sts" {
		service, handlers = s.models.STS, stsActions()
	}
	if v := c.form.Get("Version"); v != service.Metadata.APIVersion {
		return nil, c.violation("InvalidParameterValue", "the API version is "+v)
	}
	if service.Operations[c.action] == nil {
		return nil, c.violation("InvalidAction", "The action "+c.action+" is not valid for this web service.")
	}
	h := handlers[c.action]
	if h == nil {
		return nil, c.violation("UnsupportedOperation", "not implemented here")
	}
	form := make(map[string][]string, len(c.form))
	for key, values := range c.form {
		if key != "Action" && key != "Version" {
			form[key] = values
		}
	}
	params, problems := service.Query(c.action, form)
	c.params = params
	return h, c.recordProblems(problems)
}

func (c *call) checkJSON(body []byte) (handler, *apiError) {
	h := ssmActions()[c.action]
	if c.service == "servicequotas" {
		h = quotaActions()[c.action]
	}
	if h == nil {
		return nil, c.violation("UnknownOperationException", "not an action of this server")
	}
	params, problems := c.json.JSONRequest(c.action, body)
	c.params = params
	if apiErr := c.recordProblems(problems); apiErr != nil {
		return nil, newAPIError("ValidationException", "%s", apiErr.message)
	}
	return h, nil
}

// recordProblems records a request's validation problems as violations, and returns the first as an error.
func (c *call) recordProblems(problems []model.Problem) *apiError {
	var first *apiError
	for _, p := range problems {
		// New instance types appear often, so the action validates them and the model does not.
		if p.Shape == "InstanceType" {
			continue
		}
		c.server.recordViolation(c, p.Code, p.String())
		if first == nil {
			first = newAPIError(p.Code, "%s", p)
		}
	}
	return first
}

// violation records that the request is invalid or not implemented, and returns the error to respond with.
func (c *call) violation(code, text string) *apiError {
	c.server.recordViolation(c, code, text)
	return newAPIError(code, "%s", text)
}

// successResponse encodes a result and validates it against the model.
func (c *call) successResponse(result any) httpResponse {
	s := c.server
	var body []byte
	var err error
	var problems []model.Problem
	contentType := "text/xml;charset=UTF-8"
	switch c.service {
	case "ssm", "servicequotas":
		contentType = "application/x-amz-json-1.1"
		if body, err = json.Marshal(result); err == nil {
			problems = c.json.JSONAnswer(c.action, body)
		}
	case "sts":
		if body, err = encodeSTS(c, result); err == nil {
			problems = s.models.STS.XML(c.action, body)
		}
	default:
		if body, err = encodeEC2(c, result); err == nil {
			problems = c.validateEC2Response(body)
		}
	}
	if err != nil {
		s.recordViolation(c, "InternalError", "cannot encode the answer: "+err.Error())
		return c.errorResponse(newAPIError("InternalError", "An internal error has occurred"))
	}
	for _, p := range problems {
		s.recordViolation(c, "InternalError", "the answer: "+p.String())
	}
	return httpResponse{body: body, contentType: contentType, status: http.StatusOK, requestID: c.id}
}

// validResponses caches the hashes of responses that conform to the model, computed without their request IDs. Most responses repeat,
// and validating one takes longer than producing it.
var validResponses sync.Map

func (c *call) validateEC2Response(body []byte) []model.Problem {
	key := sha256.Sum256(bytes.Replace(body, []byte(c.id), nil, 1))
	if _, ok := validResponses.Load(key); ok {
		return nil
	}
	problems := c.server.models.EC2.XML(c.action, body)
	if len(problems) == 0 {
		validResponses.Store(key, true)
	}
	return problems
}

func encodeEC2(c *call, result any) ([]byte, error) {
	inner, err := xml.Marshal(result)
	if err != nil {
		return nil, err
	}
	// Drop the result's root element; its children go directly into the envelope.
	start, end := bytes.IndexByte(inner, '>'), bytes.LastIndex(inner, []byte("</"))
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s<%sResponse xmlns=\"http://ec2.amazonaws.com/doc/2016-11-15/\">\n    <requestId>%s</requestId>\n", xml.Header, c.action, c.id)
	b.Write(inner[start+1 : end])
	fmt.Fprintf(&b, "</%sResponse>", c.action)
	return b.Bytes(), nil
}

// errorResponse encodes an error in the format of the called service.
func (c *call) errorResponse(e *apiError) httpResponse {
	return c.encodeError(e.code, e.message, statusOf(e.code))
}

// injectedResponse returns the response for a failure that a test has injected.
func (c *call) injectedResponse(f Failure) httpResponse {
	switch {
	case f.Drop:
		return httpResponse{drop: true}
	case f.Code == "":
		page := "<html><body><h1>" + strconv.Itoa(f.Status) + "</h1></body></html>"
		return httpResponse{body: []byte(page), contentType: "text/html", status: f.Status, requestID: c.id}
	}
	status := f.Status
	if status == 0 {
		status = statusOf(f.Code)
	}
	return c.encodeError(f.Code, "injected", status)
}

func (c *call) encodeError(code, message string, status int) httpResponse {
	code, status = c.translateErrorCode(code, status)
	a := httpResponse{status: status, requestID: c.id, contentType: "text/xml;charset=UTF-8"}
	switch c.service {
	case "ssm", "servicequotas":
		a.contentType = "application/x-amz-json-1.1"
		a.body, _ = json.Marshal(map[string]string{"__type": code, "message": message})
	case "sts":
		kind := "Sender"
		if status >= http.StatusInternalServerError {
			kind = "Receiver"
		}
		a.body = fmt.Appendf(nil, "<ErrorResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\">"+
			"<Error><Type>%s</Type><Code>%s</Code><Message>%s</Message></Error><RequestId>%s</RequestId></ErrorResponse>",
			kind, escape(code), escape(message), c.id)
	default:
		a.body = fmt.Appendf(nil,
			"%s<Response><Errors><Error><Code>%s</Code><Message>%s</Message></Error></Errors><RequestID>%s</RequestID></Response>",
			xml.Header, escape(code), escape(message), c.id)
	}
	return a
}

// translateErrorCode translates EC2's error codes to those of SSM and STS.
func (c *call) translateErrorCode(code string, status int) (string, int) {
	switch {
	case c.json != nil && code == "RequestLimitExceeded":
		return "ThrottlingException", http.StatusBadRequest
	case c.service == "sts" && code == "RequestLimitExceeded":
		return "Throttling", http.StatusBadRequest
	case c.json != nil && code == "UnauthorizedOperation":
		return "AccessDeniedException", http.StatusBadRequest
	case c.service == "sts" && code == "UnauthorizedOperation":
		return "AccessDenied", http.StatusForbidden
	case c.json != nil && code == "InternalError":
		return "InternalServerError", status
	}
	return code, status
}

func escape(text string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(text))
	return b.String()
}

func itoa(n int) string { return strconv.Itoa(n) }

// formatTime formats a time for a response.
func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
