-- Adds the headers that our clients send. TOKENS has successive session tokens of one client.
-- Without tokens, the requests are bare.
--
-- The requests use these tokens in turn, because wrk is much slower if a script reads responses.
local client = {}
local tokens = {}
local count = 0

for token in os.getenv("TOKENS"):gmatch("%S+") do
    tokens[#tokens + 1] = token
end

-- Returns a unique key as the clients make it: `retry-` and a UUID of version 7.
local function idempotency_key()
    local ms = os.time() * 1000
    return string.format(
        "retry-%08x-%04x-7000-8000-%06x%06x",
        math.floor(ms / 65536), ms % 65536, count % 2 ^ 24, math.random(0, 2 ^ 24 - 1)
    )
end

function client.format(method, path, body)
    if #tokens == 0 then
        return wrk.format(method, path, nil, body)
    end
    count = count + 1
    wrk.headers["Grapevine-Token"] = tokens[count % #tokens + 1]
    wrk.headers["Idempotency-Key"] = method == "POST" and idempotency_key() or nil
    return wrk.format(method, path, nil, body)
end

return client
