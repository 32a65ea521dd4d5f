-- Sends requests for random keys. The arguments are the method, and the format of the path.
local client = require("client")
local keys = tonumber(os.getenv("KEYS"))
local method, path, body

function init(arguments)
    method, path = arguments[1], arguments[2]
    body = method == "PUT" and string.rep("0123456789", 10) or nil
    math.randomseed(os.time())
end

function request()
    return client.format(method, path:format(math.random(0, keys - 1)), body)
end
