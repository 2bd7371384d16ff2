package awscredentials

import "testing"

func TestRoleSelectsSTSEndpoint(t *testing.T) {
	for region, want := range map[string]string{
		"":           "https://sts.amazonaws.com us-east-1",
		"aws-global": "https://sts.amazonaws.com us-east-1",
		"eu-west-1":  "https://sts.eu-west-1.amazonaws.com eu-west-1",
		"cn-north-1": "https://sts.cn-north-1.amazonaws.com.cn cn-north-1",
	} {
		if url, signingRegion := (Role{STSRegion: region}).stsEndpoint(); url+" "+signingRegion != want {
			t.Errorf("stsEndpoint(%q) = %s %s, want %s", region, url, signingRegion, want)
		}
	}
}
