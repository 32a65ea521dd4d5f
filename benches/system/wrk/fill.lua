-- Writes every key once, 1,000 in a request, and stops.
local keys = tonumber(os.getenv("KEYS"))
local threads = 0
local step = 2

function setup(thread)
    thread:set("first", threads)
    threads = threads + 1
end

function init()
    responses = 0
end

-- wrk calls this once more than it sends requests. So the response count selects the next batch.
function request()
    local batch = first + responses * step
    local writes = {}
    for key = batch * 1000, math.min(batch * 1000 + 999, keys - 1) do
        local value = string.format("%050d%050d", key, key * 7919)
        writes[#writes + 1] = string.format('{"collection":"kv","op":"put","key":"key:%012d","text":"%s"}', key, value)
    end
    local body = '{"writes":[' .. table.concat(writes, ",") .. "]}"
    return wrk.format("POST", "/v1/batch", { ["Content-Type"] = "application/json" }, body)
end

function response()
    responses = responses + 1
    if (first + responses * step) * 1000 >= keys then
        wrk.thread:stop()
    end
end
