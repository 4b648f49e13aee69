// Package interop tests natstomp with real client libraries: stomp.py (Debian's python3-stomp), go-stomp, stompit over
// TCP, and @stomp/stompjs over WebSocket in both Node and Chromium. The libraries run the same scenarios, exchange
// messages with each other, and work alongside native NATS clients that use nats.go. The older stompjs 2 and
// webstomp-client run a subset of the scenarios.
//
// A scenario is implemented once per language (testdata/stomp_client.py, gostomp_*_test.go and
// testdata/js/*scenarios.mjs). It uses the library as an application would and reports its observations as events. One
// test per scenario checks the events of every library. To add a scenario, write a function for each language in which
// it makes sense, and a test. quirks_test.go describes how each library alters headers. The server is the natstomp
// binary, started by test/fixture/testserver.
//
// Chromium is started once, on a page that the test serves. Each scenario runs in an iframe of that page and posts its
// events back to the test.
//
// gateway_test.go runs nats.go and nats.js against the NATS gateway, with a JWT login and a policy.
//
// TestTutorials runs the commands and programs in the README and in docs/getting-started. Its doc comment describes the
// conventions that those pages follow. The examples in the guides also need python3-pytest and mosquitto-clients.
package interop
