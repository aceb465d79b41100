package converge

// Baselined is implemented by resources that must know what the machine was like before a desired state changes it.
type Baselined interface {
	// Baseline records that. A Runner calls it before the first run of a plan; a preview does not.
	Baseline() error
}

func (r *Runner) takeBaselines(p *plan) {
	if p.runs > 0 {
		return
	}
	for _, resource := range p.resources {
		if b, ok := resource.(Baselined); ok {
			if err := b.Baseline(); err != nil {
				r.config.Logger.Error("cannot record the state before a change", "resource", resource.Name(), "error", err)
			}
		}
	}
}
