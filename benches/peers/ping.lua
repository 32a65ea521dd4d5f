-- Asks for nothing. This shows what HTTP and the load tool cost.
wrk.path = "/ping"
