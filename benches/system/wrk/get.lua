-- Reads random keys.
local client = require("client")
local keys = tonumber(os.getenv("KEYS"))

function init()
    math.randomseed(tonumber(tostring({}):match("0x(%x+)"), 16) % 2147483647)
end

function request()
    return client.format("GET", string.format("/v1/kv/key:%012d", math.random(0, keys - 1)))
end
