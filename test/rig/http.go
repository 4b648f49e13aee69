package rig

import (
	"errors"
	"io"
	"net/http"
	"regexp"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
)

// HTTPGet fetches url over a new connection and returns the response body, regardless of the status code.
func HTTPGet(tb testing.TB, url string) string {
	tb.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: poll.Timeout}
	resp, err := client.Get(url)
	if err != nil {
		tb.Fatal(err)
	}
	text, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		tb.Fatal(err)
	}
	return string(text)
}

// Metric returns the value of a sample from the /metrics endpoint at adminAddr. seriesName is the metric name with its
// labels. The test fails if the sample is missing.
func Metric(tb testing.TB, adminAddr, seriesName string) string {
	tb.Helper()
	m := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(seriesName) + ` (\S+)$`).FindStringSubmatch(HTTPGet(tb, "http://"+adminAddr+"/metrics"))
	if m == nil {
		tb.Fatalf("no metric %s", seriesName)
	}
	return m[1]
}
