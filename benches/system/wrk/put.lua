-- Writes values of 100 bytes to random keys.
local client = require("client")
local keys = tonumber(os.getenv("KEYS"))
local value = string.rep("0123456789", 10)

wrk.headers["Grapevine-Write-Concern"] = os.getenv("CONCERN")

function init()
    math.randomseed(tonumber(tostring({}):match("0x(%x+)"), 16) % 2147483647)
end

function request()
    return client.format("PUT", string.format("/v1/kv/key:%012d", math.random(0, keys - 1)), value)
end
