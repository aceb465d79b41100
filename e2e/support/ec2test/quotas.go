package ec2test

func quotaActions() map[string]handler {
	return map[string]handler{"GetServiceQuota": newHandler(getQuota)}
}

type getQuotaIn struct{ ServiceCode, QuotaCode string }

// getQuota implements GetServiceQuota for two quotas: the on-demand and the spot vCPUs of the standard instance families.
func getQuota(c *call, in *getQuotaIn) (any, *apiError) {
	quotas := map[getQuotaIn]int{
		{"ec2", "L-1216C47A"}: c.server.config.VCPUs,
		{"ec2", "L-34B43A08"}: c.server.config.SpotVCPUs,
	}
	value, ok := quotas[*in]
	if !ok {
		return nil, newAPIError("NoSuchResourceException", "The request failed because the specified quota and service do not exist.")
	}
	return map[string]any{"Quota": map[string]any{"ServiceCode": in.ServiceCode, "QuotaCode": in.QuotaCode, "Value": float64(value)}}, nil
}
