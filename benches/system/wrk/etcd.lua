-- Writes values of 100 bytes to random keys of etcd, through its HTTP API. That API wants base64.
local keys = tonumber(os.getenv("KEYS"))
local alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

local function base64(text)
    local padding = -#text % 3
    local encoded = (text .. string.rep("\0", padding)):gsub("...", function(three)
        local a, b, c = three:byte(1, 3)
        local number = a * 65536 + b * 256 + c
        local digits = ""
        for _ = 1, 4 do
            local digit = number % 64
            digits = alphabet:sub(digit + 1, digit + 1) .. digits
            number = (number - digit) / 64
        end
        return digits
    end)
    return encoded:sub(1, #encoded - padding) .. string.rep("=", padding)
end

local value = base64(string.rep("0123456789", 10))

function init()
    math.randomseed(tonumber(tostring({}):match("0x(%x+)"), 16) % 2147483647)
end

function request()
    local key = base64(string.format("key:%012d", math.random(0, keys - 1)))
    return wrk.format("POST", "/v3/kv/put", nil, '{"key":"' .. key .. '","value":"' .. value .. '"}')
end
