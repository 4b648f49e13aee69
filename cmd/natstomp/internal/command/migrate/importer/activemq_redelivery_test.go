package importer

import (
	"fmt"
	"strings"
	"testing"
)

// TestRedeliveryIsNotShorter checks that natstomp retries at least as often and as long as each policy of ActiveMQ.
func TestRedeliveryIsNotShorter(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		defaultPolicy, queuePolicy string
		deliveries                 int
		delay, maxDelay, report    string
	}{
		{`initialRedeliveryDelay="1000"`, "", 7, "1000", "1000", ""},
		{`maximumRedeliveries="-1"`, "", 0, "1000", "1000", ""},
		{`maximumRedeliveries="0"`, "", 1, "1000", "1000", ""},
		{`useExponentialBackOff="true" backOffMultiplier="2" maximumRedeliveryDelay="8000"`, "", 7, "1000", "8000", ""},
		// Six delays that grow fivefold take 3,906 s. Twelve that double take 4,095 s.
		{`useExponentialBackOff="true"`, "", 13, "1000", "86400000", "delay doubles"},
		{`initialRedeliveryDelay="0" redeliveryDelay="60000"`, "", 7, "60000", "60000", ""},
		{`maximumRedeliveries="${retries}"`, "", 0, "1000", "1000", "invalid or very large"},
		{`maximumRedeliveries="2"`, `maximumRedeliveries="20"`, 21, "1000", "1000", "most patient"},
		{`maximumRedeliveries="2"`, `maximumRedeliveries="1" initialRedeliveryDelay="9000"`, 10, "1000", "1000", "most patient"},
		{"", `maximumRedeliveries="-1"`, 0, "1000", "1000", "most patient"},
	} {
		policies := ""
		if c.defaultPolicy != "" {
			policies = "<defaultEntry><redeliveryPolicy " + c.defaultPolicy + "/></defaultEntry>"
		}
		if c.queuePolicy != "" {
			policies += `<redeliveryPolicyEntries><redeliveryPolicy queue="a" ` + c.queuePolicy + "/></redeliveryPolicyEntries>"
		}
		got, err := translate(t, "activemq.xml", "<broker><plugins><redeliveryPlugin><redeliveryPolicyMap><redeliveryPolicyMap>"+
			policies+"</redeliveryPolicyMap></redeliveryPolicyMap></redeliveryPlugin></plugins></broker>")
		want := fmt.Sprintf("  max_deliveries: %d\n  redelivery_delay: %sms\n  redelivery_delay_max: %sms\n  requeue_on_nack: true\n",
			c.deliveries, c.delay, c.maxDelay)
		_, report, _ := strings.Cut(got[ReportFile], "OTHER SETTINGS\n\n")
		if err != nil || !strings.HasSuffix(got[ConfigFile], want) || !strings.Contains(report, c.report) || c.report == "" && report != "" {
			t.Errorf("%s: got %v\n%s%s\nwant\n%s%s", policies, err, got[ConfigFile], report, want, c.report)
		}
	}
}
