package rest

import (
	"context"
	"net/http"
	"strings"
	"sync"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
)

// refuseMethod answers 405 to a request whose path exists only with other methods, and lists those (RFC 9110, section 15.5.6).
func refuseMethod(w http.ResponseWriter, r *http.Request) {
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete} {
		probe := r.WithContext(r.Context())
		probe.Method = method
		allowRouter().ServeHTTP(w, probe)
	}
	allowed := strings.Join(w.Header().Values("Allow"), ", ")
	w.Header().Set("Allow", allowed)
	problem := auth.BodyOf(errs.New(errs.Unsupported, "cannot %s this path", r.Method).WithHint("use %s; see /openapi.json", allowed))
	problem.Status, problem.Title = http.StatusMethodNotAllowed, http.StatusText(http.StatusMethodNotAllowed)
	problem.Write(w)
}

// allowRouter has the API's routes, but only adds the method of a matching request to the header Allow. The gateway's own router cannot
// be asked which methods a path has.
var allowRouter = sync.OnceValue(func() *runtime.ServeMux {
	ignore := func(context.Context, *runtime.ServeMux, runtime.Marshaler, http.ResponseWriter, *http.Request, int) {}
	mux := runtime.NewServeMux(runtime.WithRoutingErrorHandler(ignore), runtime.WithDisablePathLengthFallback(), runtime.WithDisableHTTPMethodOverride())
	allow := func(w http.ResponseWriter, r *http.Request, _ map[string]string) { w.Header().Add("Allow", r.Method) }
	for _, rule := range httpRules() {
		paths := map[string]string{
			http.MethodGet: rule.GetGet(), http.MethodPost: rule.GetPost(), http.MethodPut: rule.GetPut(), http.MethodDelete: rule.GetDelete(),
		}
		for method, path := range paths {
			if path != "" {
				_ = mux.HandlePath(method, path, allow) // The gateway's generator has parsed the same paths.
			}
		}
	}
	return mux
})

func httpRules() (rules []*annotations.HttpRule) {
	services := provisionrv1.File_provisionr_v1_services_proto.Services()
	for i := range services.Len() {
		methods := services.Get(i).Methods()
		for j := range methods.Len() {
			rule := proto.GetExtension(methods.Get(j).Options(), annotations.E_Http).(*annotations.HttpRule)
			rules = append(append(rules, rule), rule.GetAdditionalBindings()...)
		}
	}
	return rules
}
